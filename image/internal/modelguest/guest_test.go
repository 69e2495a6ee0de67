package modelguest

import (
	"bufio"
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// rig is a machine with the model guest, a disk in memory and one client.
type rig struct {
	*testing.T
	m       *machine.Machine
	disk    []byte
	request datagram
	did     []string // disk operations and replies since the last exchange began
	replies []datagram
}

func (r *rig) check(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) newMachine() *machine.Machine {
	m, err := machine.NewOn(Host{}, machine.Config{
		MemoryBytes: MemoryMiB << 20, Board: board.Config{CID: 3, Offloads: true, Disks: []board.Disk{{Sectors: uint64(len(r.disk)) / blk.SectorSize}}},
	})
	r.check(err)
	r.Cleanup(func() { m.Close() })
	return m
}

func newRig(t *testing.T, disk []byte) *rig {
	r := &rig{T: t, disk: disk, request: datagram{toIP: [4]byte{192, 0, 2, 7}, session: rand.Uint64() | 1}}
	r.m = r.newMachine()
	entry, err := boot.Load(r.m.Memory, &boot.Image{Kernel: kernel()}, boot.Options{Cmdline: Cmdline("192.0.2.7"), Seed: [32]byte{1}})
	r.check(err)
	r.check(r.m.Boot(entry))
	r.run()
	return r
}

// run serves the guest until it halts with nothing under way.
func (r *rig) run() {
	for pending := r.m.TakeEffects(); !r.m.Waiting() || len(pending) > 0; pending = append(pending, r.m.TakeEffects()...) {
		if !r.m.Waiting() {
			_, err := r.m.Run(lockstep.Free)
			r.check(err)
			continue
		}
		x := pending[0]
		if pending = pending[1:]; x.Kind == board.Frame {
			d, _ := parse(x.Data)
			r.replies, r.did = append(r.replies, d), append(r.did, "reply")
			continue
		}
		done, at := event.Entry{Kind: event.DiskDone, ID: x.Request.ID}, r.disk[x.Request.Sector*blk.SectorSize:]
		if copy(at, x.Request.Data); x.Request.Op == blk.OpRead {
			done.Data = at[:x.Request.Len]
		}
		r.did = append(r.did, x.Request.Op.String())
		r.check(r.m.Apply(done))
	}
}

// send repeats the last request.
func (r *rig) send() datagram {
	r.did, r.replies = nil, nil
	r.check(r.m.Apply(event.Entry{Kind: event.Frame, Data: r.request.frame()}))
	if r.run(); len(r.replies) != 1 {
		r.Fatalf("%q has %d replies", r.request.text, len(r.replies))
	}
	return r.replies[0]
}

func (r *rig) ask(command, want string) {
	r.Helper()
	if r.request.text != nil {
		r.request.number++
	}
	r.request.text = []byte(command + "\n")
	if got := string(r.send().text); !strings.HasPrefix(got, want) {
		r.Fatalf("%s: %q, want %q", command, got, want)
	}
}

func (r *rig) tick(n int) {
	g := guest{m: r.m.Memory}
	for end := g.get(ticks) + uint64(n); g.get(ticks) < end; { // devices have deadlines, too
		r.check(r.m.Apply(event.Entry{Kind: event.Deadline}))
		r.run()
	}
}

func TestAnswersAfterWriteAndFlush(t *testing.T) {
	r := newRig(t, make([]byte, diskBytes))
	if r.ask("INCR n", ":1"); !slices.Equal(r.did, []string{"write", "flush", "reply"}) {
		t.Errorf("the guest did %q", r.did)
	}
	if d := r.send(); string(d.text) != ":1\r\n" || len(r.did) != 1 {
		t.Errorf("a repeated request: %q, after %q", d.text, r.did)
	}
	for n := range 300 { // all rings go round
		r.ask("INCR n", fmt.Sprint(":", n+2))
	}
	rebooted := newRig(t, r.disk)
	rebooted.ask("GET n", "$3\r\n301")
	if rebooted.request = r.request; !rebooted.send().last {
		t.Error("a session has survived the guest's memory")
	}
}

// A machine that is restored at any exit goes on as the first one does.
func TestAllStateIsInMemory(t *testing.T) {
	r := newRig(t, make([]byte, diskBytes))
	r.ask(Load{Pages: 3, Blocks: 2}.Command(), "+OK")
	for exits := range 8 {
		r.check(r.m.Apply(event.Entry{Kind: event.Deadline}))
		for n := 0; n < exits && !r.m.Waiting(); n++ {
			_, err := r.m.Run(lockstep.Free)
			r.check(err)
		}
		s, err := r.m.Snapshot()
		r.check(err)
		twin := r.newMachine()
		copy(twin.Memory.Bytes(), r.m.Memory.Bytes())
		r.check(twin.Restore(s))
		for !r.m.Waiting() {
			for _, m := range []*machine.Machine{r.m, twin} {
				_, err := m.Run(lockstep.Free)
				r.check(err)
			}
		}
		if twin.Fingerprint() != r.m.Fingerprint() || !bytes.Equal(twin.Memory.Bytes(), r.m.Memory.Bytes()) {
			t.Fatalf("restored after %d exits, it differs", exits)
		}
		r.run()
	}
}

func TestNoticesLostData(t *testing.T) {
	for name, lose := range map[string]func(r *rig){
		"":       func(*rig) {},
		"memory": func(r *rig) { r.m.Memory.Bytes()[heapAt+5000] ^= 1 },
		"disk":   func(r *rig) { clear(r.disk[ringOnDisk:]) },
	} {
		r := newRig(t, make([]byte, diskBytes))
		r.ask(Load{Pages: 1000, Blocks: 1}.Command(), "+OK")
		if r.tick(2); !slices.Equal(r.did[1:], []string{"write", "flush", "read", "write", "flush", "read"}) {
			t.Errorf("two ticks did %q", r.did[1:])
		}
		lose(r)
		r.tick(6)
		r.ask("PING", map[bool]string{true: "+PONG", false: "-ERR memory or disk"}[name == ""])
	}
}

func TestBulk(t *testing.T) {
	for _, b := range []Bulk{{Count: 5, Size: 1 << 20, Stride: 1 << 20}, {Count: 70, Size: 4096, Stride: 3 * 4096}} {
		r := newRig(t, make([]byte, b.DiskBytes()))
		r.ask(b.Write(), "+OK")
		if want := append(slices.Repeat([]string{"write"}, int(b.Count)), "flush", "reply"); !slices.Equal(r.did, want) {
			t.Errorf("%+v did %q", b, r.did)
		}
		r.ask(b.Check(), "+OK")
		r.ask("PING", "+PONG")
		r.disk[b.DiskBytes()-b.Stride+b.Size-1] ^= 1
		r.ask(b.Check(), "+OK")
		r.ask("PING", "-ERR memory or disk")
	}
}

func TestNoticesWrongStream(t *testing.T) {
	r := newRig(t, make([]byte, diskBytes))
	for n, want := range []string{"+PONG", "-ERR"} {
		headers := segment{to: Station{IP: r.request.toIP}, seq: uint32(n * LargeFrame), size: LargeFrame}.headers()
		frame := slices.Concat(headers[netHeader:], content(uint64(n*LargeFrame), LargeFrame))
		frame[len(frame)-1] ^= byte(n)
		r.check(r.m.Apply(event.Entry{Kind: event.Frame, Data: frame}))
		r.run()
		r.ask("PING", want)
	}
}

func TestReadCommands(t *testing.T) {
	in := bufio.NewReader(strings.NewReader("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n" + strings.Repeat("PING\r\n", maxCommands)))
	for _, want := range []string{"SET k v\n" + strings.Repeat("PING\n", maxCommands-1), "PING\n"} {
		if got, err := readCommands(in); string(got) != want || err != nil {
			t.Errorf("%q, %v; want %q", got, err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(datagram{session: 1, number: 2, last: true, text: []byte("PING\n")}.frame())
	f.Fuzz(func(t *testing.T, frame []byte) {
		if d, ok := parse(frame); ok {
			if again, ok := parse(d.frame()); !ok || fmt.Sprint(again) != fmt.Sprint(d) {
				t.Errorf("%v becomes %v", d, again)
			}
		}
	})
}
