package vmproc

import (
	"errors"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/warden"
)

var good = wire.Traits{
	Log: event.Version, Machine: machine.Version, Counts: "0x7f", CPU: "AMD EPYC 7313P", Microcode: "0xa0011d5", Leaves: "aabbccddeeff",
}

func TestMismatch(t *testing.T) {
	for _, c := range []struct {
		name string
		peer func(*wire.Traits)
		want string
	}{
		{"equal", func(*wire.Traits) {}, ""},
		{"a guest of the first machine", func(p *wire.Traits) { p.Machine = machine.Oldest }, ""},
		{"other microcode that shows the same features", func(p *wire.Traits) { p.Microcode = "0xa0011ff" }, ""},
		{
			"another model", func(p *wire.Traits) { p.CPU, p.Microcode, p.Leaves = "Intel Xeon 8370C", "0xd0003b9", "112233445566" },
			"host b can't protect the VM: its CPU is AMD EPYC 7313P, host a's is Intel Xeon 8370C; lockstep needs two of the same model, checkpoints don't",
		},
		{
			"another model with the same features", func(p *wire.Traits) { p.CPU = "AMD EPYC 7343" },
			"host b can't protect the VM: its CPU is AMD EPYC 7313P, host a's is AMD EPYC 7343; lockstep needs two of the same model, checkpoints don't",
		},
		{
			"other microcode", func(p *wire.Traits) { p.Microcode, p.Leaves = "0xa0011ff", "112233445566" },
			"host b can't protect the VM: its CPU's microcode is 0xa0011d5, host a's is 0xa0011ff; give both the same firmware",
		},
		{
			"the same model with other features", func(p *wire.Traits) { p.Leaves = "112233445566" },
			"host b can't protect the VM: its CPU's set of features is aabbccddeeff, host a's is 112233445566; give both the same firmware and settings",
		},
		{
			"a kernel that counts more", func(p *wire.Traits) { p.Counts = "0xff" },
			"host b can't protect the VM: its kernel's set of counters is 0x7f, host a's is 0xff; update both hosts to one release",
		},
		{
			"another kind of machine", func(p *wire.Traits) { p.Machine = machine.Version + 7 },
			fmt.Sprintf("host b can't protect the VM: its kind of virtual machine is version %d, host a's is %d; update both hosts to one release", machine.Version, machine.Version+7),
		},
		{
			"another log format", func(p *wire.Traits) { p.Log = event.Version + 7 },
			fmt.Sprintf("host b can't protect the VM: its log format is version %d, host a's is %d; update both hosts to one release", event.Version, event.Version+7),
		},
		{
			"an image from before there were traits", func(p *wire.Traits) { *p = wire.Traits{Log: event.Version} },
			fmt.Sprintf("host b can't protect the VM: its kind of virtual machine is version %d, host a's is 0; update both hosts to one release", machine.Version),
		},
		{
			"hostile text", func(p *wire.Traits) { p.CPU, p.Leaves = "evil\n\x1b[2J"+strings.Repeat("x", 1<<16), "0" },
			"host b can't protect the VM: its CPU is AMD EPYC 7313P, host a's is evil??[2J" + strings.Repeat("x", maxTrait-9) + "; lockstep needs two of the same model, checkpoints don't",
		},
	} {
		peer := good
		c.peer(&peer)
		if got := mismatch("b", good, "a", peer); got != c.want {
			t.Errorf("%s:\n got %q\nwant %q", c.name, got, c.want)
		}
	}
}

// Each trait but the microcode counts, whatever else is the same.
func TestMismatchSeesEachTrait(t *testing.T) {
	all := reflect.TypeFor[wire.Traits]()
	for i := range all.NumField() {
		peer := good
		if f := reflect.ValueOf(&peer).Elem().Field(i); f.Kind() == reflect.String {
			f.SetString(f.String() + "!")
		} else {
			f.SetInt(f.Int() + 1)
		}
		line := mismatch("b", good, "a", peer)
		if (line == "") != (all.Field(i).Name == "Microcode") || strings.Contains(line, "\n") || len(line) > wire.TypeBye.Limit() {
			t.Errorf("another %s: %q", all.Field(i).Name, line)
		}
	}
}

func TestMicrocode(t *testing.T) {
	const cpu = "processor\t: %d\nmodel name\t: a microcode\nmicrocode\t: %s\nflags\t\t: fpu\n\n"
	for _, c := range []struct{ text, want string }{
		{fmt.Sprintf(cpu+cpu, 0, "0xa0011d5", 1, "0xa0011d5"), "0xa0011d5"},
		{fmt.Sprintf(cpu+cpu+cpu, 0, "0x2", 1, "0x1", 2, "0x2"), "0x1+0x2"},
		{"processor\t: 0\nmodel name\t: old\n", "none"},
		{"", "none"},
	} {
		if got := microcode(c.text); got != c.want {
			t.Errorf("%q: %q, want %q", c.text, got, c.want)
		}
	}
}

// A transfer that doesn't fit harms nothing: no copy is made, and people are told where they look.
func TestReceiveRefuses(t *testing.T) {
	p := guarded(t, warden.Config{Host: &hostcfg.Config{Name: "b", Peer: &hostcfg.Peer{Name: "a"}}})
	p.def, p.own = volume.Definition{Name: "db", MemoryMiB: 64}, good
	p.peer.Store(&peerLink{cfg: p.host.Peer})
	other := good
	other.CPU, other.Leaves = "Intel Xeon 8370C", "112233445566"
	const line = "host b can't protect the VM: its CPU is AMD EPYC 7313P, host a's is Intel Xeon 8370C; lockstep needs two of the same model, checkpoints don't"
	for _, c := range []struct {
		begin wire.SeedBegin
		want  string
	}{
		{wire.SeedBegin{Memory: 64 << 20, Host: other}, line},
		{wire.SeedBegin{Memory: 128 << 20, Host: good}, "its copy has 67108864 bytes of memory, host a's has 134217728"},
		{wire.SeedBegin{Memory: 64 << 20, Host: good, Disks: "2048+4096"}, "its disks lie at blocks unknown, host a's at 2048+4096"},
	} {
		_, err := p.receive(c.begin, nil, upToDate)
		if no := driver.Unfit(""); !errors.As(err, &no) || !strings.Contains(string(no), c.want) {
			t.Errorf("error %v, want %q", err, c.want)
		}
		if s := p.status(); !strings.Contains(s.Error, c.want) || s.Live || s.Protected {
			t.Errorf("status %+v", s)
		}
	}
}

func TestProgramFingerprint(t *testing.T) {
	program, err := os.Open("/proc/self/exe")
	if err != nil {
		t.Fatal(err)
	}
	defer program.Close()
	one, err := programFingerprint(program)
	if err != nil || len(one) != 12 {
		t.Fatalf("%q, %v", one, err)
	}
	if again, err := programFingerprint(program); again != one {
		t.Errorf("%q, then %q (%v)", one, again, err)
	}
}
