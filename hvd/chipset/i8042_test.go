package chipset

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// wired8042 is a controller with a guest's view of it.
type wired8042 struct {
	*I8042
	t     *testing.T
	high  [16]bool
	edges []int // lines that rose and that no handler has served
}

func newWired8042(t *testing.T) *wired8042 {
	c := &wired8042{t: t}
	c.I8042 = NewI8042(func(line int, high bool) {
		if line != 1 && line != 12 || c.high[line] == high {
			t.Fatalf("line %d is set to %v, which it is already or can't be", line, high)
		}
		if c.high[line] = high; high && !slices.Contains(c.edges, line) {
			c.edges = append(c.edges, line)
		}
	})
	return c
}

// serve is Linux's interrupt handler: a look at the status, and at most one byte, for each edge.
func (c *wired8042) serve() (keyboard, mouse []byte) {
	for len(c.edges) > 0 {
		c.edges = c.edges[1:]
		switch c.Read(I8042Command) & 0x21 {
		case 0x01:
			keyboard = append(keyboard, c.Read(I8042Data))
		case 0x21:
			mouse = append(mouse, c.Read(I8042Data))
		}
	}
	return keyboard, mouse
}

// play runs a script. Its words are a letter and a byte in hex:
//
//	c  write a command        w  write data            m  write to the mouse
//	k  read this, no mouse's  a  read this, a mouse's  s  the status is this
//	+  press this key         -  release it            i  this line is high, or none
//
// A full stop says that there is nothing to read.
func (c *wired8042) play(script string) {
	c.t.Helper()
	for i, word := range strings.Fields(script) {
		n, err := strconv.ParseUint(word[1:], 16, 8)
		if err != nil && word != "." {
			c.t.Fatal(err)
		}
		v, got, want := uint8(n), []byte(nil), []byte(nil)
		switch word[0] {
		case 'c':
			c.Write(I8042Command, v)
		case 'm':
			c.Write(I8042Command, 0xd4)
			c.Write(I8042Data, v)
		case 'w':
			c.Write(I8042Data, v)
		case '+', '-':
			c.Key(v, word[0] == '+')
		case 'k', 'a':
			got, want = []byte{c.Read(I8042Command) & 0x23, c.Read(I8042Data)}, []byte{1 | bit(word[0] == 'a', 5), v}
		case 's':
			got, want = []byte{c.Read(I8042Command)}, []byte{v}
		case 'i':
			got, want = []byte{uint8(max(0, slices.Index(c.high[:], true)))}, []byte{v}
		default:
			got, want = []byte{c.Read(I8042Command) & 0x23}, []byte{0}
		}
		if !bytes.Equal(got, want) {
			c.t.Fatalf("word %d, %q: got %x, want %x", i, word, got, want)
		}
	}
	if err := c.Validate(); err != nil {
		c.t.Fatal(err)
	}
}

func play8042(t *testing.T, scripts [][2]string) {
	for _, s := range scripts {
		t.Run(s[0], func(t *testing.T) { newWired8042(t).play(s[1] + " .") })
	}
}

const (
	// edk2's Ps2KeyboardDxe: InitKeyboard with extended verification.
	edk2Starts = `s10 cad ca7 caa k55 c60 w67 s14 wf4 kfa cab k00 wff kfa kaa wf0 kfa w02 kfa wf4 kfa wed kfa w00 kfa . `
	// Linux's i8042: the command byte, the mouse's port, its interrupt, no multiplexer, both ports on.
	linuxFinds8042 = `c20 k67 c20 k67 c60 w76 cd3 w5a a5a ca7 c20 k76 ca8 c20 k56 c60 w56 cd3 wa5 i0c aa5 i00 c60 w74
		cd3 wf0 af0 cd3 w56 a56 cd3 wa4 aa4 c60 w56 c60 w47 . `
	linuxFindsKeyboard = `wf2 i01 kfa kab k41 i00 wf5 kfa wed kfa w00 kfa wf3 kfa w00 kfa wf4 kfa . `
	wheelKnock         = `mf3 afa mc8 afa mf3 afa m64 afa mf3 afa m50 afa mf2 afa a03 . `
	// Linux's psmouse: no Synaptics, ALPS, Logitech, TrackPoint or Explorer, but a wheel.
	linuxFindsMouse = `mf2 afa a00 mf6 afa
		me8 afa m00 afa me8 afa m00 afa me8 afa m00 afa me8 afa m00 afa me9 afa a00 a00 a64
		mf6 afa me8 afa m00 afa me7 afa me7 afa me7 afa me9 afa a10 a00 a64
		me8 afa m00 afa me6 afa me6 afa me6 afa me9 afa a00 a00 a64
		me1 afe mf6 afa mff afa aaa a00 ` + wheelKnock + `mf3 afa mc8 afa mf3 afa mc8 afa mf3 afa m50 afa mf2 afa a03 ` +
		wheelKnock + `mf3 afa m64 afa me8 afa m03 afa me6 afa mf4 afa . `
	// FreeBSD's atkbd: probe_keyboard and init_keyboard.
	freeBSDFindsKeyboard = `cad . c20 k77 caa k55 cab k00 c60 w66 wee kee c60 w67
		cad . c20 k77 c60 w66 wf2 kfa kab k41 wff kfa kaa c60 w67 wf3 kfa w00 kfa . `
	freeBSDFindsMouse = `c60 w54 ca9 k00 mff afa aaa a00 mf4 afa mf5 afa mf2 afa a00 me9 afa a00 a02 a64 ` + wheelKnock + `c60 w47 `
)

func TestI8042Drivers(t *testing.T) {
	const typing = "+1e -1e i01 k1e k9e i00"
	play8042(t, [][2]string{
		{"edk2", edk2Starts + typing},
		{"Linux", edk2Starts + linuxFinds8042 + linuxFindsKeyboard + linuxFindsMouse + typing},
		{"FreeBSD", edk2Starts + freeBSDFindsKeyboard + freeBSDFindsMouse + typing},
		{"a loader opens A20", "cd1 wdf cff . cd0 kdf"},
	})
}

func TestI8042Commands(t *testing.T) {
	play8042(t, [][2]string{
		{"status", "s10 caa s1d k55 s1c cd3 w01 s35 a01"},
		{"an empty buffer says nothing", "c00 cb0 cff"},
		{"loop of the keyboard", "cd2 w1c i01 k1c"},
		{"its RAM takes a parameter", "c61 wff . c21 k00"},
		{"a command ends the one before", "c60 cae wee kee"},
		{"A20", "cdd cd0 kcd cdf cd0 kcf"},
		{"a port that is off holds keys back", "cad +1e . i00 cae i01 k1e"},
		{"writing to a device turns its port on", "cad ca7 wee kee mf5 afa c20 k43"},
		{"no interrupt until it is wanted", "c60 w40 +1e i00 c60 w41 i01 k1e"},
		{"its answer goes before a key", "+c8 ke0 c20 k43 k48"},
		{"its answer goes before the mouse's", "mf2 c20 k43 afa a00"},
		{"a key doesn't replace the byte that the status told of", "mf2 +1e afa k1e a00"},
	})
}

func TestI8042Reset(t *testing.T) {
	c := newWired8042(t)
	for v := range 256 {
		if got, want := c.Write(I8042Command, uint8(v)), v >= 0xf0 && v%2 == 0; got != want {
			t.Errorf("command %#x: reset %v", v, got)
		}
	}
	for v, want := range map[uint8]bool{0xdf: false, 0xfe: true} {
		if c.Write(I8042Command, 0xd1); c.Write(I8042Data, v) != want {
			t.Errorf("output port %#x: reset isn't %v", v, want)
		}
	}
	if c.Write(I8042Data, 0xfe) {
		t.Error("reset by a byte for the keyboard")
	}
}

// Linux finds no controller if it can't empty it in 16 reads.
func TestI8042IsFoundBehindManyKeys(t *testing.T) {
	c := newWired8042(t)
	c.play(edk2Starts + strings.Repeat("+1e -1e ", 50))
	for range 2 {
		for n := 1; c.Read(I8042Command)&1 != 0; n++ {
			if c.Read(I8042Data); n == 16 {
				t.Fatal("the buffer is never empty")
			}
		}
	}
	c.play("c20 k67 c60 w76")
	c.Read(I8042Data)
	c.play(". cd3 w5a a5a c60 w47 wf2 kfa kab k41")
	want := c.Waiting()
	if keys, _ := c.serve(); len(keys) != want || want != 69 {
		t.Errorf("%d bytes by interrupts, %d waited", len(keys), want)
	}
}

// step is one act of a hostile guest or of the host, and returns what it saw.
func (c *wired8042) step(op, v uint8) int {
	switch op % 16 {
	case 0:
		c.Write(I8042Command, v)
	case 1:
		c.Write(I8042Data, v)
	case 2:
		c.Write(I8042Data, v|0xe0)
	case 3, 4:
		c.Write(I8042Command, 0xd4)
		c.Write(I8042Data, v|0xe0*(op&1))
	case 5, 6:
		c.Key(v, op&16 != 0)
	case 7:
		c.Move(int(int8(v))<<(op>>2), int(int8(op))*3, int(v%5)-2, v)
	case 8:
		for _, rate := range []uint8{0xf3, 200, 0xf3, 100, 0xf3, 80, 0xf4} {
			c.Write(I8042Command, 0xd4)
			c.Write(I8042Data, rate)
		}
	case 9:
		c.Write(I8042Data, 0xf0)
		c.Write(I8042Data, v%4)
	case 10:
		return int(c.Read(I8042Command))
	case 11:
		return c.Waiting()
	default:
		return int(c.Read(I8042Data))
	}
	return 0
}

// FuzzI8042 restores a copy again and again, which must do as the original does.
func FuzzI8042(f *testing.F) {
	for seed := range uint8(10) {
		p := make([]byte, 10000)
		if _, err := rand.NewChaCha8([32]byte{seed}).Read(p); err != nil {
			f.Fatal(err)
		}
		f.Add(p)
	}
	f.Fuzz(func(t *testing.T, p []byte) {
		a, b := newWired8042(t), newWired8042(t)
		for i := 0; i+1 < len(p); i += 2 {
			if i%34 == 0 {
				b = newWired8042(t)
				b.high = a.high
				restoreInto(t, a.I8042, b.I8042)
			}
			if a.step(p[i], p[i+1]) != b.step(p[i], p[i+1]) || a.high != b.high {
				t.Fatalf("byte %d: the restored one differs", i)
			}
			if err := a.Validate(); err != nil {
				t.Fatalf("byte %d: %v", i, err)
			}
		}
	})
}

func TestI8042Validate(t *testing.T) {
	for _, state := range []string{
		`{"From":5}`, `{"From":3,"High":1}`, `{"From":4,"High":12}`, `{"High":7}`, `{"Burst":16}`, `{"Awaits":1}`,
		`{"Keyboard":{"Set":3}}`, `{"Keyboard":{"Backlog":[""]}}`, `{"Keyboard":{"Answer":"AAAAAA=="}}`,
		`{"Mouse":{"ID":4}}`, `{"Mouse":{"At":1}}`, `{"Mouse":{"At":-1}}`, `{"Mouse":{"Reports":[{"X":40000}]}}`,
	} {
		c := NewI8042(nil)
		if err := json.Unmarshal([]byte(state), c); err != nil || c.Validate() == nil {
			t.Errorf("%s: accepted, or no state: %v", state, err)
		}
	}
}
