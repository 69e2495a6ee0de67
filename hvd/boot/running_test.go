package boot

import (
	"bytes"
	"os"
	"testing"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/mem"
)

// TestPatchRunning lays the hosts' own kernel into memory as its decompressor would, elsewhere than it was linked for. It gets the changes of a kernel
// that the host loads, and none the second time.
func TestPatchRunning(t *testing.T) {
	kernel, err := os.ReadFile("../../image/kernel/vmlinuz")
	if err != nil {
		t.Fatal(err)
	}
	plain, _ := loaded(t, kernel, Options{Untouched: true})
	want, _ := loaded(t, kernel, Options{})
	const linked, size, at, cr3 = 16 << 20, 64 << 20, 70 << 20, 0x1000
	m, err := mem.New(160 << 20)
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	copy(m.Bytes()[at:], plain[linked:linked+size])
	le.PutUint64(m.Bytes()[cr3+511*8:], 0x2003)
	le.PutUint64(m.Bytes()[0x2000+510*8:], 0x3003)
	for n := range uint64(size / largePage) {
		le.PutUint64(m.Bytes()[0x3000+(linked/largePage+n)*8:], 1<<63|(at+n*largePage)|0x183)
	}
	const rip = kernelMap + linked + 5<<20
	p := PatchRunning(m, cr3|0x18, rip)
	for _, w := range p.Writes {
		copy(m.Bytes()[w.Addr:], w.Data)
	}
	if p.State != Steady || !bytes.Equal(m.Bytes()[at:at+size], want[linked:linked+size]) {
		t.Errorf("%s %s, with %d other changes", p.State, p.Why, len(p.Writes))
	}
	if p := PatchRunning(m, cr3, rip); p.State != Steady || len(p.Writes) > 0 {
		t.Errorf("the second time: %+v", p)
	}
	for _, c := range [][2]uint64{{cr3, 0x1000}, {cr3, kernelMap}, {1 << 40, rip}} {
		if p := PatchRunning(m, c[0], c[1]); p.State != Unknown || p.Why == "" || len(p.Writes) > 0 {
			t.Errorf("registers %#x: %+v", c, p)
		}
	}
	for k, want := range map[board.Kernel]string{{}: Unknown, {Untouched: true}: Untouched, {State: Steady}: Steady} {
		if got := AccessedOf(k); got.State != want {
			t.Errorf("%+v: %v", k, got)
		}
	}
}
