package witness

import (
	"bufio"
	"encoding/binary"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/target"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// rig is a real witness behind a relay.
type rig struct {
	hostcfg.Witness
	*relay
	// restart kills the witness and starts it again, after a power cut or blank.
	restart func(blank bool)
	// write puts data at an offset of the register's file.
	write func(data []byte, at int64)
}

// relay forwards TCP connections, and loses or holds answers.
type relay struct {
	to atomic.Pointer[string]
	// lose ends the connection in place of the next answer. hold swallows that and all later ones.
	lose, hold atomic.Bool
	held       chan struct{}
	accepted   atomic.Int32
}

func newRelay(t *testing.T, forward func(to io.Writer, from io.Reader)) (*relay, string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { l.Close() })
	r := &relay{held: make(chan struct{}, 1)}
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			r.accepted.Add(1)
			go r.serve(c, forward)
		}
	}()
	return r, l.Addr().String()
}

func (r *relay) serve(c net.Conn, forward func(io.Writer, io.Reader)) {
	defer c.Close()
	s, err := net.Dial("tcp", *r.to.Load())
	if err != nil {
		return
	}
	defer s.Close()
	go func() { forward(s, c); s.Close() }()
	for buf := make([]byte, 64<<10); ; {
		n, err := s.Read(buf)
		if err != nil || r.lose.CompareAndSwap(true, false) {
			return
		}
		if r.hold.CompareAndSwap(true, false) {
			r.held <- struct{}{}
			io.Copy(io.Discard, s)
			return
		}
		c.Write(buf[:n])
	}
}

func writeAt(t *testing.T, path string, data []byte, at int64) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	must(t, err)
	defer f.Close()
	_, err = f.WriteAt(data, at)
	must(t, err)
}

// lunRig is istgt. That has no write cache, so the relay notes the first block at each flush, and a
// power cut puts that back.
type lunRig struct {
	rig
	file, portal string
	loseSwap     atomic.Bool
}

func startLUN(t *testing.T, size int64, blockSize int) *lunRig {
	dir := t.TempDir()
	tg, err := target.Start(t.Context(), target.Config{Dir: dir, Size: size, BlockSize: blockSize, QuickLogins: true})
	must(t, err)
	t.Cleanup(func() { tg.Kill() })
	r := &lunRig{file: filepath.Join(dir, "volume.img"), portal: tg.Portal()}
	f, err := os.Open(r.file)
	must(t, err)
	t.Cleanup(func() { f.Close() })
	var mu sync.Mutex
	flushed := make([]byte, blockSize)
	var portal string
	r.relay, portal = newRelay(t, func(to io.Writer, from io.Reader) {
		for h := make([]byte, 48); ; {
			if _, err := io.ReadFull(from, h); err != nil {
				return
			}
			switch command := h[0]&0x3f == 1; {
			case command && (h[32] == 0x91 || h[32] == 0x35): // SYNCHRONIZE CACHE
				mu.Lock()
				f.ReadAt(flushed, 0)
				mu.Unlock()
			case command && h[32] == 0x89 && r.loseSwap.CompareAndSwap(true, false): // COMPARE AND WRITE
				r.lose.Store(true)
			}
			to.Write(h)
			io.CopyN(to, from, int64(binary.BigEndian.Uint32(h[4:])+3)&^3)
		}
	})
	r.to.Store(&r.portal)
	r.LUN = &hostcfg.Volume{Portal: portal, Target: tg.IQN()}
	r.write = func(data []byte, at int64) { writeAt(t, r.file, data, at) }
	r.restart = func(blank bool) {
		tg.Kill()
		mu.Lock()
		defer mu.Unlock()
		if blank {
			clear(flushed)
		}
		r.write(flushed, 0)
		tg, err = tg.Restart(t.Context())
		must(t, err)
	}
	return r
}

func buildDuet(t *testing.T) string {
	duet := filepath.Join(t.TempDir(), "duet")
	must(t, compile.File(t.Context(), duet, "github.com/duet-ft/duet/appliance/duet"))
	return duet
}

// startProgram runs duet witness, and takes address and code from the command that it prints.
func startProgram(t *testing.T, duet string) *rig {
	r, dir := &rig{}, t.TempDir()
	r.relay, r.Address = newRelay(t, func(to io.Writer, from io.Reader) { io.Copy(to, from) })
	file := filepath.Join(dir, "01"+strings.Repeat("0", 30)+".vote")
	r.write = func(data []byte, at int64) { writeAt(t, file, data, at) }
	kill := func() {}
	t.Cleanup(func() { kill() })
	r.restart = func(blank bool) {
		if kill(); blank {
			must(t, os.Remove(file))
		}
		cmd := exec.Command(duet, "witness", "--listen", "127.0.0.1:0", "--state", dir)
		out, err := cmd.StdoutPipe()
		must(t, err)
		must(t, cmd.Start())
		kill = func() { cmd.Process.Kill(); cmd.Wait() }
		for lines := bufio.NewScanner(out); lines.Scan(); {
			if rest, ok := strings.CutPrefix(lines.Text(), "    duet volume witness --address "); ok {
				address, code, _ := strings.Cut(rest, " --code ")
				r.to.Store(&address)
				r.Code = code
				return
			}
		}
		t.Fatal("duet witness prints no command")
	}
	r.restart(false)
	return r
}
