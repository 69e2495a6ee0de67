package machine

import (
	"crypto/sha256"
	_ "embed"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/vcpu"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

var update = flag.Bool("update", false, "rewrite the golden file")

// golden and golden2 are embedded, for this test runs in emulated hosts, too, which have no other file.
var (
	//go:embed testdata/version.golden
	golden string
	//go:embed testdata/version2.golden
	golden2 string
)

// TestVersion compares what a guest sees of each version of the machine, and what two hosts do alike, with what it was when the version got
// its number. If it fails, a host with this build may not be able to follow one with the last release. Think which:
//
//	a guest of the last release can't go on here, or the other way round    add a version, then run the test with -update
//	both can                                                                 only the latter
//
// image/kernel's TestBehaviour guards KVM's part in the same way.
func TestVersion(t *testing.T) {
	shape := blk.Shape{Block: 4096, Offset: 512, Optimal: 1 << 20, Discard: 64 << 10}
	for version, golden := range map[int]string{1: golden, 2: golden2} {
		disks := []board.Disk{{Sectors: 1000, Serial: "golden"}}
		if version >= ShapedDisks {
			disks[0].Shape = shape
		}
		if got := (Config{Board: board.Config{Disks: disks}}).Version(); got != version || !Runs(version) {
			t.Errorf("a machine of version %d is one of %d", version, got)
		}
		is := describe(t, version, disks)
		if *update {
			name := map[int]string{1: "version", 2: "version2"}[version]
			if err := os.WriteFile("testdata/"+name+".golden", []byte(is), 0o644); err != nil {
				t.Fatal(err)
			}
			continue
		}
		if d := cmp.Diff(golden, is); d != "" {
			t.Errorf("the machine isn't what version %d was; see this test's comment (-was +is):\n%s", version, d)
		}
	}
}

// TestConfigOfFirstRelease: recordings have the machine's configuration. One of the first release is of version 1, and is written as it was.
func TestConfigOfFirstRelease(t *testing.T) {
	const was = `{"MemoryBytes":67108864,"Board":{"Disks":[{"Sectors":1000,"ReadOnly":false,"Serial":"root"}],"MAC":[2,1,0,0,0,0],"CID":3,` +
		`"Wall":"2026-01-02T03:04:05Z","NoNet":false,"NoVsock":false},"Traps":8,"Memory":null,"SweepCycle":0,"DigestEvery":0}`
	var c Config
	if err := json.Unmarshal([]byte(was), &c); err != nil || c.Version() != 1 {
		t.Errorf("version %d, %v", c.Version(), err)
	}
	if is, err := json.Marshal(c); err != nil || string(is) != was {
		t.Errorf("it became\n%s\n%v", is, err)
	}
}

func describe(t *testing.T, version int, disks []board.Disk) string {
	var b strings.Builder
	say := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	say("machine %d, log %d", version, event.Version)
	say("window of %v, at most %d pages an input, digest of %d bytes each %v", sweepCycle, sweepMost, digestSize, digestEvery)
	say("registers of %d bytes, %d kinds of traps", kvm.StateSize, kvm.Kinds)
	say("leaves %x", sum(seenLeaves()))
	say("registers without an exit %x", vcpu.AllowedMSRs)
	for _, device := range strings.Split(devices(t, Config{Board: seeded(disks)}), "\n") {
		say("%s", device)
	}
	if version > 1 { // the seeded guest doesn't look there
		say("disk: %x", offered(t, disks))
	}
	shape(&b, "snapshot", reflect.TypeFor[Snapshot]())
	return b.String()
}

func sum(b []byte) []byte {
	s := sha256.Sum256(b)
	return s[:8]
}

// seenLeaves is what a guest sees of richHost.
func seenLeaves() []byte { return fmt.Append(nil, vcpu.Fingerprinted(richHost())) }

// richHost has every feature but the one that is hidden under TCG only.
func richHost() (host []kvm.CPUID) {
	for _, from := range []uint32{0, 0x40000000, 0x80000000} {
		for f := range uint32(0x21) {
			host = append(host, kvm.CPUID{Function: from + f, EAX: ^uint32(0), EBX: ^uint32(0), ECX: ^uint32(0) &^ (1 << 13), EDX: ^uint32(0)})
		}
	}
	return host
}

// offered is what the first disk offers: its features and its configuration.
func offered(t *testing.T, disks []board.Disk) (out []byte) {
	memory, err := mem.New(1 << 20)
	if err != nil {
		t.Fatal(err)
	}
	defer memory.Close()
	b, err := board.New(board.Config{Disks: disks, NoNet: true, NoVsock: true}, memory)
	if err != nil {
		t.Fatal(err)
	}
	const function = 0xfe000000 + 4<<14
	out = binary.BigEndian.AppendUint32(nil, uint32(b.MMIORead(function+4, 4)))
	for i := range uint64(60) {
		out = append(out, byte(b.MMIORead(function+0x2000+i, 1)))
	}
	return out
}

func seeded(disks []board.Disk) board.Config {
	return board.Config{Disks: disks, MAC: [6]byte{2, 1}, CID: 3, Wall: time.Unix(1e9, 0)}
}

func boardOf(t *testing.T, c Config) *board.Board {
	t.Helper()
	memory, err := mem.NewWithFlash(1<<20, c.FlashBytes)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { memory.Close() })
	b, err := board.New(c.Board, memory)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// devices uses a board as a seeded guest would, and says what came of that: a hash of all that it
// answered and did, and one of each device's state.
func devices(t *testing.T, c Config) string {
	t.Helper()
	d := boardOf(t, c)
	r := rand.New(rand.NewPCG(1, 2))
	ports := []uint16{0x20, 0x21, 0x40, 0x41, 0x42, 0x43, 0x61, 0x64, 0x70, 0x71, 0xa0, 0xa1, 0x3f8, 0x3f9, 0x3fa, 0x3fb, 0x3fc, 0x3fd, 0x4d0, 0x600, 0x608, 0xcf8, 0xcfc}
	answers := sha256.New()
	note := func(v uint64) { answers.Write(binary.LittleEndian.AppendUint64(nil, v)) }
	for n := range uint64(100_000) {
		d.Advance(n * 10_000)
		port, apic := ports[r.IntN(len(ports))], 0xfee00000+uint64(r.IntN(0x40))<<4
		function := 0xfe000000 + uint64(2+r.IntN(3))<<14 + uint64(r.IntN(0x40))
		switch r.IntN(8) {
		case 0, 1:
			note(uint64(d.PortIn(port, 1)))
		case 2, 3:
			d.PortOut(port, 1, r.Uint32()&0xff)
		case 4:
			note(d.MMIORead(apic, 4))
		case 5:
			d.MMIOWrite(apic, 4, r.Uint64()&0x1ffff)
		case 6:
			note(d.MMIORead(function, 1))
		case 7:
			d.MMIOWrite(function, 1, r.Uint64()&0xf)
		}
		if d.Pending() {
			note(uint64(d.Ack()))
		}
		for _, e := range d.TakeEffects() {
			fmt.Fprint(answers, e.Kind, e.Disk, e.Request, e.Data)
		}
	}
	state, err := d.State()
	if err != nil {
		t.Fatal(err)
	}
	var doc struct {
		Version int
		Devices []struct {
			Name  string
			State json.RawMessage
		}
	}
	if err := json.Unmarshal(state, &doc); err != nil {
		t.Fatal(err)
	}
	lines := []string{fmt.Sprintf("devices' answers %x, state version %d", answers.Sum(nil)[:8], doc.Version)}
	for _, device := range doc.Devices {
		lines = append(lines, fmt.Sprintf("  %-6s %x", device.Name, sum(device.State)))
	}
	return strings.Join(lines, "\n")
}

// shape writes down the fields of what is sent as JSON.
func shape(b *strings.Builder, name string, t reflect.Type) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Struct {
		t = t.Elem()
	}
	fmt.Fprintf(b, "%s %s\n", name, t.Kind())
	if t.Kind() != reflect.Struct {
		return
	}
	for i := range t.NumField() {
		if f := t.Field(i); f.IsExported() {
			shape(b, name+"."+f.Name+" "+string(f.Tag), f.Type)
		}
	}
}
