package drive

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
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

// lasts fails the test unless a request takes at least that long since begin.
func lasts(t *testing.T, what string, begin time.Time, least time.Duration) {
	t.Helper()
	if took := time.Since(begin); took < least {
		t.Errorf("%s took %v, want at least %v", what, took, least)
	}
}

func TestSlowErrors(t *testing.T) {
	const recovery = 100 * time.Millisecond
	d, disk := start(t)
	d.Spoil(1<<20 + 1)
	d.Spoil(SectorSize)
	if got := d.BadSectors(); !slices.Equal(got, []int64{SectorSize, 1 << 20}) {
		t.Errorf("the bad sectors are %v", got)
	}
	for blocks, reads := range map[bool]time.Duration{false: 1, true: 2} {
		d.Set(Faults{ErrorAfter: recovery, ErrorBlocks: blocks})
		begin, failed := time.Now(), make(chan error)
		for _, off := range d.BadSectors() {
			go func() {
				_, err := disk.ReadAt(run(0), off)
				failed <- err
			}()
		}
		if first, second := <-failed, <-failed; first == nil || second == nil {
			t.Error("a bad sector was read")
		}
		lasts(t, "reading two bad sectors", begin, reads*recovery)
	}
}

func TestPauses(t *testing.T) {
	const pause = 100 * time.Millisecond
	d, disk := start(t)
	begin := time.Now()
	d.Set(Faults{Pause: pause, PauseEveryBytes: 2 * int64(len(run(0)))})
	for range 5 {
		must(t, write(disk, 'a', 0))
	}
	lasts(t, "writing through two pauses", begin, 2*pause)
	begin = time.Now()
	d.Set(Faults{Pause: pause, PauseEvery: time.Nanosecond})
	must(t, disk.Flush(), disk.Flush())
	lasts(t, "flushing through two pauses", begin, 2*pause)
	d.Set(Faults{Pause: time.Hour, PauseEveryBytes: 1})
	must(t, write(disk, 'b', 0))
	d.Set(Faults{})
	must(t, disk.Flush()) // The pause has ended with the fault.
}

func TestGrow(t *testing.T) {
	d, disk := start(t)
	if write(disk, 'a', testBytes) == nil || d.Grow(testBytes-SectorSize) == nil {
		t.Error("a drive was written beyond its end, or has shrunk")
	}
	must(t, d.Grow(2*testBytes), write(disk, 'a', testBytes))
	info, err := os.Stat(d.Path())
	must(t, err)
	if info.Size() != 2*testBytes || d.Size() != 2*testBytes || found(t, disk, testBytes) != "a" {
		t.Errorf("the file has %d bytes, and the drive %d", info.Size(), d.Size())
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

// Both files have the same content, but their holes are in different places.
func TestFirstDifferenceAmongScatteredHoles(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 20 {
		a, _ := start(t)
		b, _ := start(t)
		drives := []*Drive{a, b}
		for range 30 {
			zeros := make([]byte, 4096<<random.IntN(8))
			_, err := drives[random.IntN(2)].cache.file.WriteAt(zeros, random.Int64N(testBytes-int64(len(zeros))))
			must(t, err)
		}
		off := random.Int64N(testBytes)
		must(t, drives[random.IntN(2)].Flip(off))
		if at, err := FirstDifference(a.Path(), b.Path(), 0, testBytes); err != nil || at != off-off%SectorSize {
			t.Fatalf("got %d, %v; byte %d differs", at, err, off)
		}
	}
}
