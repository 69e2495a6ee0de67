package drive

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const testBytes = 4 << 20

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func start(t *testing.T) (*Drive, *Client) {
	t.Helper()
	dir, err := os.MkdirTemp("", "drive") // t.TempDir may be too long for a socket
	must(t, err)
	d, err := New(filepath.Join(dir, "disk"), filepath.Join(dir, "socket"), testBytes)
	must(t, err)
	t.Cleanup(func() { must(t, d.Close(), os.RemoveAll(dir)) })
	return d, connect(t, d)
}

func connect(t *testing.T, d *Drive) *Client {
	t.Helper()
	c, err := Dial(d.Socket())
	must(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

// run is 256 sectors of one byte.
func run(b byte) []byte { return bytes.Repeat([]byte{b}, 256*SectorSize) }

func write(c *Client, b byte, off int64) error {
	_, err := c.WriteAt(run(b), off)
	return err
}

// found lists, in order, the bytes that the sectors of the run at off hold.
func found(t *testing.T, c *Client, off int64) (list string) {
	t.Helper()
	data := run(0)
	_, err := c.ReadAt(data, off)
	must(t, err)
	for _, b := range []byte("\x00abc") {
		if bytes.Contains(data, run(b)[:SectorSize]) {
			list += string(max(b, '0'))
		}
	}
	return list
}

func TestPowerCut(t *testing.T) {
	for name, c := range map[string]struct {
		faults Faults
		want   string
	}{
		"healthy":         {Faults{}, "abc c a 0a"},
		"ignores flushes": {Faults{IgnoreFlushes: true}, "0abc 0abc 0a 0a"},
	} {
		t.Run(name, func(t *testing.T) {
			const cached, durable, flushed, zeroed = 0, 1 << 20, 2 << 20, 3 << 20
			d, disk := start(t)
			d.Set(c.faults)
			must(t, write(disk, 'a', cached), write(disk, 'a', durable), write(disk, 'a', flushed), write(disk, 'a', zeroed), disk.Flush())
			must(t, write(disk, 'b', cached), write(disk, 'c', cached), disk.Zero(zeroed, int64(len(run(0)))))
			must(t, write(disk, 'b', durable), disk.WriteDurably(run('c'), durable))
			must(t, disk.Close()) // the end of a program loses nothing
			if disk = connect(t, d); found(t, disk, cached) != "c" {
				t.Error("a read doesn't return the last write")
			}
			must(t, d.PowerCut())
			if disk.Flush() == nil {
				t.Error("a connection has survived the power cut")
			}
			disk = connect(t, d)
			got := []string{found(t, disk, cached), found(t, disk, durable), found(t, disk, flushed), found(t, disk, zeroed)}
			if strings.Join(got, " ") != c.want || d.Counts().Dropped == 0 {
				t.Errorf("the sectors hold %q, want %q; %+v", got, c.want, d.Counts())
			}
		})
	}
}

func TestFaults(t *testing.T) {
	d, disk := start(t)
	d.Spoil(3 * SectorSize)
	if _, err := disk.ReadAt(run(0), 0); err == nil || found(t, disk, 4*SectorSize) != "0" {
		t.Errorf("a bad sector: %v", err)
	}
	if must(t, write(disk, 'a', 0)); found(t, disk, 0) != "a" || d.Spoiled() != 0 {
		t.Error("a write doesn't repair a bad sector")
	}
	if d.Set(Faults{FailFlushes: true}); disk.Flush() == nil || found(t, disk, 0) != "0a" {
		t.Error("a flush doesn't fail and lose data")
	}
	if d.Set(Faults{FailWrites: true}); write(disk, 'b', 0) == nil {
		t.Error("a write doesn't fail")
	}
	d.Set(Faults{Hang: true})
	held := make(chan error, 1)
	go func() { held <- write(disk, 'c', 0) }()
	if must(t, d.SetPulled(true)); <-held == nil {
		t.Error("a write has succeeded on a drive that hung and was pulled")
	}
	if _, err := Dial(d.Socket()); err == nil {
		t.Error("a pulled drive answers")
	}
	if must(t, d.Renew(), d.SetPulled(false)); found(t, connect(t, d), 0) != "0" {
		t.Error("a new drive isn't blank")
	}
}

func TestFirstDifference(t *testing.T) {
	a, diskA := start(t)
	b, diskB := start(t)
	must(t, write(diskA, 'a', 1<<20), write(diskB, 'a', 1<<20), write(diskA, 'b', 0))
	for _, want := range []int64{testBytes, testBytes - SectorSize} { // the second is in a hole of a
		if at, err := FirstDifference(a.Path(), b.Path(), 1<<19, testBytes); err != nil || at != want {
			t.Errorf("got %d, %v; want %d", at, err, want)
		}
		must(t, b.Flip(testBytes-1))
	}
}
