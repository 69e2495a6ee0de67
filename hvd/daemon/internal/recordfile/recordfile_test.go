package recordfile

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/sumline"
	"github.com/duet-ft/duet/hvd/writebehind"
)

// disk is a store that can be stuck, or full, in which case it takes a part of what comes.
type disk struct {
	b     []byte
	full  atomic.Bool
	stuck chan struct{}
}

func (d *disk) replace(b []byte) error {
	if d.stuck != nil {
		<-d.stuck
	}
	if d.full.Load() {
		return syscall.ENOSPC
	}
	d.b = bytes.Clone(b)
	return nil
}

func (d *disk) add(b []byte) error {
	if d.full.Load() {
		d.b = append(d.b, b[:len(b)/2]...)
		return syscall.ENOSPC
	}
	d.b = append(d.b, b...)
	return nil
}

func texts(b []byte) string {
	var all []string
	_ = sumline.Read(bytes.NewReader(b), MaxRecord, func(text []byte, _ int64) bool {
		all = append(all, string(text))
		return true
	})
	return strings.Join(all, " ")
}

// numbers is a file's owner that holds the last five of them.
type numbers struct {
	*File
	mu   sync.Mutex
	held [][]byte
	told []error
}

const limit = 200

func (n *numbers) config(path string) Config {
	return Config{Path: path, Limit: limit, Lock: &n.mu, Report: func(err error) { n.told = append(n.told, err) }, Snapshot: func() []byte {
		return slices.Concat(n.held...)
	}}
}

// put returns when the writer has done what it can.
func (n *numbers) put(i int) {
	record := sumline.Append(nil, fmt.Append(nil, i))
	n.mu.Lock()
	n.held = append(n.held[max(0, len(n.held)-4):], record)
	n.Append(record)
	n.mu.Unlock()
	synctest.Wait()
}

func on(d *disk) *numbers {
	n := &numbers{}
	n.File = start(n.config(""), d)
	return n
}

func TestLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{}
		n := on(d)
		defer n.Close()
		for i := range 100 {
			if n.put(i); len(d.b) > limit || !bytes.HasSuffix(d.b, slices.Concat(n.held...)) {
				t.Fatalf("after %d the file has %q", i, d.b)
			}
		}
	})
}

func TestFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{}
		n := on(d)
		defer n.Close()
		n.put(1)
		d.full.Store(true)
		n.put(2)
		n.put(3)
		if got := texts(d.b); got != "1" {
			t.Errorf("the full disk has %q, want 1 and half of a record", got)
		}
		d.full.Store(false)
		synctest.Wait()
		time.Sleep(writebehind.RetryEvery)
		synctest.Wait()
		if got := texts(d.b); got != "1 2 3" {
			t.Errorf("after a pause the disk has %q", got)
		}
		if len(n.told) != 2 || !errors.Is(n.told[0], syscall.ENOSPC) || n.told[1] != nil {
			t.Errorf("reported: %v", n.told)
		}
	})
}

func TestStuckDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{stuck: make(chan struct{})}
		n := on(d)
		for i := range 1000 {
			n.put(i)
		}
		if len(n.pending) > limit/2 {
			t.Errorf("%d bytes wait", len(n.pending))
		}
		n.Close()
		close(d.stuck)
		<-n.writer.Done()
		if got := texts(d.b); got != "995 996 997 998 999" {
			t.Errorf("the disk answers again, and has %q", got)
		}
	})
}

// TestMoved puts a copy in the file's place, as an installation on another disk does.
func TestMoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		name, n := filepath.Join(t.TempDir(), "log"), &numbers{}
		n.File = Open(n.config(name))
		n.put(1)
		b, err := os.ReadFile(name)
		if err := errors.Join(err, os.Remove(name), os.WriteFile(name, b, 0o600)); err != nil {
			t.Fatal(err)
		}
		n.put(2)
		n.Close()
		if b, err := os.ReadFile(name); err != nil || texts(b) != "1 2" {
			t.Errorf("%q, %v", b, err)
		}
	})
}
