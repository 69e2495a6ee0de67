package chipset

import (
	"encoding/json"
	"math/rand/v2"
	"slices"
	"testing"
)

// wiredIOAPIC notes its messages, each as address and data.
type wiredIOAPIC struct {
	*IOAPIC
	sent [][2]uint64
}

func newWiredIOAPIC() *wiredIOAPIC {
	a := &wiredIOAPIC{}
	a.IOAPIC = NewIOAPIC(func(addr uint64, data uint32) { a.sent = append(a.sent, [2]uint64{addr, uint64(data)}) })
	return a
}

func (a *wiredIOAPIC) get(reg int) uint32 {
	a.Write(0, uint32(reg))
	return a.Read(0x10)
}

func (a *wiredIOAPIC) put(reg int, v uint32) {
	a.Write(0, uint32(reg))
	a.Write(0x10, v)
}

func TestIOAPICRegisters(t *testing.T) {
	for _, c := range []struct {
		name          string
		reg           int
		reset, filled uint32
	}{
		{"ID", 0, 0, 0x0f000000},
		{"version", 1, 0x00170020, 0x00170020},
		{"arbitration", 2, 0, 0},
		{"before the table", 0x0f, 0, 0},
		{"first entry, low", 0x10, 0x10000, 0x1afff},
		{"last entry, low", 0x3e, 0x10000, 0x1afff},
		{"last entry, high", 0x3f, 0, 0xff000000},
		{"behind the table", 0x40, 0, 0},
	} {
		a := newWiredIOAPIC()
		reset := a.get(c.reg)
		a.put(c.reg, 0xffffffff)
		if filled := a.get(c.reg); reset != c.reset || filled != c.filled || a.Read(0) != uint32(c.reg) {
			t.Errorf("%s: %#x after reset, %#x after all ones", c.name, reset, filled)
		}
	}
}

func TestIOAPICMessages(t *testing.T) {
	for _, c := range []struct {
		name      string
		high, low uint32
		want      [2]uint64
	}{
		{"physical edge", 0, 0x30, [2]uint64{0xfee00000, 0x30}},
		{"logical, lowest priority", 1 << 24, 0x931, [2]uint64{0xfee01004, 0x131}},
		{"level, active low", 0xff << 24, 0xa041, [2]uint64{0xfeeff000, 0xc041}},
		{"an NMI is an edge", 0, 0x8400, [2]uint64{0xfee00000, 0x400}},
	} {
		a := newWiredIOAPIC()
		a.put(0x3f, c.high)
		a.put(0x3e, c.low)
		a.Set(23, true)
		if !slices.Equal(a.sent, [][2]uint64{c.want}) || a.Masked(23) || !a.Masked(22) {
			t.Errorf("%s: sent %x, want %x", c.name, a.sent, c.want)
		}
	}
}

func TestIOAPICTriggers(t *testing.T) {
	const pin, reg = 9, 0x10 + 2*9
	for _, c := range []struct {
		name, steps string
		sent        int
		remoteIRR   bool
	}{
		{"an edge for each rise", "e++-+", 2, false},
		{"a masked edge is lost", "E+e", 0, false},
		{"an edge needs no EOI", "e+.", 1, false},
		{"a level waits for its EOI", "l+-+", 1, true},
		{"a level that stays comes again", "l+.", 2, true},
		{"a level that went doesn't", "l+-.", 1, false},
		{"another vector's EOI", "l+?", 1, true},
		{"the EOI register", "l+!", 2, true},
		{"unmasking an asserted level", "L+l", 1, true},
		{"a level that went while masked", "L+-l", 0, false},
		{"unmasking before the EOI", "l+Ll", 1, true},
		{"an EOI while masked", "l+L.", 1, false},
		{"Linux's threaded handler", "l+L.-l+", 2, true},
		{"Linux clears a pin", "l+L!E", 1, false},
		{"Linux's EOI for old chips", "l+El", 2, true},
	} {
		a := newWiredIOAPIC()
		for _, s := range c.steps {
			switch s {
			case '+', '-':
				a.Set(pin, s == '+')
			case '.':
				a.EOI(0x41)
			case '?':
				a.EOI(0x42)
			case '!':
				a.Write(0x40, 0x41)
			default: // edge or level; masked if upper case
				a.put(reg, map[rune]uint32{'e': 0x41, 'E': 0x10041, 'l': 0x8041, 'L': 0x18041}[s])
			}
		}
		if irr := a.get(reg)&0x4000 != 0; len(a.sent) != c.sent || irr != c.remoteIRR {
			t.Errorf("%s: %d messages, remote IRR %v", c.name, len(a.sent), irr)
		}
	}
}

func TestIOAPICEndsAllPinsOfAVector(t *testing.T) {
	a := newWiredIOAPIC()
	for _, pin := range []int{16, 17} {
		a.put(0x10+2*pin, 0x8051)
		a.Set(pin, true)
	}
	if a.EOI(0x51); len(a.sent) != 4 {
		t.Errorf("%d messages, want two of each pin", len(a.sent))
	}
}

// restoreInto copies a device's state into a new one, as the board does.
func restoreInto(t *testing.T, from any, to interface{ Validate() error }) {
	t.Helper()
	p, err := json.Marshal(from)
	if err == nil {
		err = json.Unmarshal(p, to)
	}
	if err == nil {
		err = to.Validate()
	}
	if err != nil {
		t.Fatalf("%v: %s", err, p)
	}
}

func (a *wiredIOAPIC) randomStep(seed uint64) uint32 {
	r := rand.New(rand.NewPCG(seed, 0))
	switch r.IntN(6) {
	case 0:
		a.put(r.IntN(0x48), r.Uint32()&^0x6fc) // few vectors, so that EOIs hit
	case 1:
		a.Write(r.Uint32N(0x50), r.Uint32())
	case 2:
		a.EOI(uint8(r.IntN(4)))
	case 3:
		return a.Read(r.Uint32N(5) << 4)
	default:
		a.Set(r.IntN(28)-2, r.IntN(2) == 0)
	}
	return 0
}

func TestIOAPICRestoredUnderAHostileGuest(t *testing.T) {
	a, b := newWiredIOAPIC(), newWiredIOAPIC()
	for i := range uint64(20000) {
		if i%100 == 0 {
			b = newWiredIOAPIC()
			restoreInto(t, a.IOAPIC, b.IOAPIC)
			a.sent = nil
		}
		if a.randomStep(i) != b.randomStep(i) || !slices.Equal(a.sent, b.sent) {
			t.Fatalf("step %d: the restored one differs", i)
		}
	}
}

func TestIOAPICValidate(t *testing.T) {
	for _, state := range []string{`{"ID":16}`, `{"Asserted":16777216}`, `{"Routes":[4096]}`, `{"Routes":[16384]}`} {
		a := NewIOAPIC(nil)
		if err := json.Unmarshal([]byte(state), a); err != nil || a.Validate() == nil {
			t.Errorf("%s: accepted, or no state: %v", state, err)
		}
	}
}
