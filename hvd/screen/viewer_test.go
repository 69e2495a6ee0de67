package screen

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestListen(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	if err := os.WriteFile(path, nil, 0o600); err != nil { // of a process that has died
		t.Fatal(err)
	}
	s := New("db", &fake{})
	if err := s.Listen(path); err != nil {
		t.Fatal(err)
	}
	conn, err := net.Dial("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	c := greet(t, conn)
	if c.init(); c.name != "db" {
		t.Errorf("its name is %q", c.name)
	}
	s.Close()
	c.dropped()
	if _, err := os.Stat(path); !os.IsNotExist(err) {
		t.Errorf("the socket after Close: %v", err)
	}
	if err := s.Listen(path); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Listen after Close: %v", err)
	}
}

// TestHandshakes plays what the viewer says and what it hears, by turns.
func TestHandshakes(t *testing.T) {
	const size = "\x03\x20\x02\x58"
	for _, turns := range [][]string{
		{"RFB 003.003\n", "\x00\x00\x00\x01", "\x01", size},
		{"RFB 003.889\n", "\x00\x00\x00\x01", "\x01", size},
		{"RFB 003.007\n", "\x01\x01", "\x01", "", "\x01", size},
		{"RFB 003.008\n", "\x01\x01", "\x02", "\x00\x00\x00\x01\x00\x00\x00\x1ethe only security type is None"},
		{"GET / HTTP/1", ""},
	} {
		bubble(t, Picture{}, func(t *testing.T, s *Server, _ *fake) {
			c := &client{t: t, conn: pipe(s)}
			c.expect("RFB 003.008\n")
			for i := 0; i < len(turns); i += 2 {
				c.send([]byte(turns[i]))
				c.expect(turns[i+1])
			}
			if turns[len(turns)-1] != size {
				c.dropped()
			}
		})
	}
}

func TestTooManyViewers(t *testing.T) {
	bubble(t, flat(1, 1, 0), func(t *testing.T, s *Server, _ *fake) {
		for range MaxViewers - 1 {
			connect(t, s)
		}
		pipe(s) // which says nothing
		synctest.Wait()
		for version, none := range map[string]string{"RFB 003.003\n": "\x00\x00\x00\x00", "RFB 003.008\n": "\x00"} {
			c := &client{t: t, conn: pipe(s)}
			c.expect("RFB 003.008\n")
			c.send([]byte(version))
			c.expect(none)
			if reason := string(c.bytes(c.conn, int(get[uint32](c, c.conn)))); !strings.Contains(reason, "8 viewers") {
				t.Errorf("the reason is %q", reason)
			}
			c.dropped()
		}
		time.Sleep(handshakeLimit + time.Second)
		connect(t, s)
	})
}

func TestKeys(t *testing.T) {
	const shiftL, shiftR, control = 0xffe1, 0xffe2, 0xffe3
	for _, x := range []struct {
		name string
		keys []int32 // negative: released
		want string
	}{
		{"a letter", []int32{'q', -'q'}, "+10 -10"},
		{"one that repeats", []int32{'m', 'm', -'m'}, "+32 +32 -32"},
		{"a capital without Shift", []int32{'Z', -'Z'}, "+2a +2c -2a -2c"},
		{"Shift goes up first", []int32{shiftR, 'A', -shiftR, -'a'}, "+36 +1e -36 -1e"},
		{"a German slash", []int32{shiftL, '/', -'/', -shiftL}, "+2a -2a +35 +2a -35 -2a"},
		{"Shift and Tab", []int32{shiftL, 0xff09}, "+2a +0f"},
		{"Ctrl-Alt-Del", []int32{control, 0xffe9, 0xffff}, "+1d +38 +d3"},
		{"the rows' ends", []int32{'=', ']', '`', '\\', '/', ' '}, "+0d +1b +29 +2b +35 +39"},
		{"keypad, F10, F12", []int32{0xffb7, 0xffc7, 0xffc9}, "+08 +44 +58"},
		{"no such key, Caps Lock, a key that isn't down", []int32{'ü', -'ü', 0xffe5, -'a'}, ""},
	} {
		bubble(t, flat(1, 1, 0), func(t *testing.T, s *Server, f *fake) {
			c := connect(t, s)
			for _, k := range x.keys {
				c.key(uint32(max(k, -k)), k > 0)
			}
			if got := f.input(); got != x.want {
				t.Errorf("%s: %s, want %s", x.name, got, x.want)
			}
		})
	}
	seen := map[place]bool{}
	for c := uint32(' '); c <= '~'; c++ {
		if usLayout[c].code == 0 || seen[usLayout[c]] {
			t.Errorf("%q has no key of its own", rune(c))
		}
		seen[usLayout[c]] = true
	}
}

func TestScanCodesPointerAndClipboard(t *testing.T) {
	bubble(t, flat(1024, 768, 0), func(t *testing.T, s *Server, f *fake) {
		c := connect(t, s, 16, -258)
		c.ask(1)
		if c.update(); !c.encodings[-258] {
			t.Error("it isn't told that it may send scan codes")
		}
		c.send([]byte{6, 0, 0, 0}, uint32(6), []byte("secret"))
		for _, k := range [][2]uint32{{'Z', 0x15}, {0, 0xc8}, {'q', 0}, {'w', 0x1234}} {
			c.send([]byte{255, 0, 0, 1}, k)
		}
		for _, p := range [][3]uint16{{0x500, 0, 0}, {0x501, 1, 767}, {0x5f0, 5000, 384}} {
			c.send(p)
		}
		if got, want := f.input(), "+15 +c8 +10 +11 0,0:0 33,32767:1 32767,16405:16"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

func TestViewerLetsGo(t *testing.T) {
	for want, do := range map[string]func(c *client){
		"+1e -00":   func(c *client) { c.key('a', true) },
		"0,0:4 -00": func(c *client) { c.send([]byte{5, 4, 0, 0, 0, 0}) },
		"+1e -1e":   func(c *client) { c.key('a', true); c.key('a', false) }, // and leaves others' keys alone
	} {
		bubble(t, flat(1, 1, 0), func(t *testing.T, s *Server, f *fake) {
			c := connect(t, s)
			do(c)
			c.conn.Close()
			if got := f.input(); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		})
	}
}

// TestFullKeyboard: the picture goes on, and the keys arrive later, even after their viewer has left.
func TestFullKeyboard(t *testing.T) {
	bubble(t, flat(1, 1, 0), func(t *testing.T, s *Server, f *fake) {
		room := make(chan struct{})
		f.onKey = func(ctx context.Context) error {
			select {
			case <-room:
			case <-ctx.Done():
			}
			return ctx.Err()
		}
		c := connect(t, s)
		c.key('a', true)
		c.dropped() // after stallLimit
		c = connect(t, s)
		c.key('s', true)
		c.key('s', false)
		c.ask(0)
		c.update()
		c.conn.Close()
		time.Sleep(lastInputsLimit / 2)
		close(room)
		if got := f.input(); !strings.Contains(got, "-00") || strings.Join(strings.Fields(strings.Replace(got, "-00", "", 1)), " ") != "+1f -1f" {
			t.Errorf("got %s", got)
		}
	})
}

var broken = []string{
	"\x07",
	"\xff\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00",
	"\x00...\x18\x18\x00\x01\x00\xff\x00\xff\x00\xff\x10\x08\x00...", // 24 bits
	"\x00...\x10\x10\x00\x01\x00\xff\x00\xff\x00\xff\x10\x08\x00...", // red beyond its 16
}

func TestBrokenMessages(t *testing.T) {
	bubble(t, flat(1, 1, 0), func(t *testing.T, s *Server, _ *fake) {
		for _, message := range broken {
			c := connect(t, s)
			c.send([]byte(message))
			c.dropped()
		}
	})
}

// FuzzViewer lets a viewer say anything, and has it answered.
func FuzzViewer(f *testing.F) {
	const hello = "RFB 003.008\n\x01\x01"
	for _, message := range broken {
		f.Add([]byte(hello + message))
	}
	f.Add([]byte(hello + "\x00...\x08\x08\x00\x00............\x02.\x00\x01\x00\x00\x00\x10\x03\x00\x00\x00\x00\x00\xff\xff\xff\xff" +
		"\x04\x01..\x00\x00\x00A\x05\x01\x00\x09\x00\x09\x06...\x00\x00\x00\x01x\xff\x00\x00\x01\x00\x00\x00a\x00\x00\x00\x1e"))
	p := motley(70, 66, 1)
	f.Fuzz(func(t *testing.T, said []byte) {
		bubble(t, p, func(t *testing.T, s *Server, _ *fake) {
			conn := pipe(s)
			defer conn.Close()
			go io.Copy(io.Discard, conn)
			conn.Write(said)
			time.Sleep(time.Second)
		})
	})
}
