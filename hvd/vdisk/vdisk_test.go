package vdisk

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/eventtext"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/volume"
)

// sick is a volume in trouble.
type sick struct {
	volume.Blocks
	fail func(write bool, lba uint64) error
	slow time.Duration // of a flush
}

func (s *sick) Read(ctx context.Context, lba uint64, p []byte) error {
	if err := s.fail(false, lba); err != nil {
		return err
	}
	return s.Blocks.Read(ctx, lba, p)
}

func (s *sick) Write(ctx context.Context, lba uint64, p []byte) error {
	if err := s.fail(true, lba); err != nil {
		return err
	}
	return s.Blocks.Write(ctx, lba, p)
}

func (s *sick) Sync(ctx context.Context) error {
	time.Sleep(s.slow)
	return s.Blocks.Sync(ctx)
}

// says is how a target fails a command.
func says(key, code, qualifier byte) error {
	return &iscsi.CommandError{Op: "command", Status: 2, Sense: iscsi.Sense{Key: key, Code: code, Qualifier: qualifier}}
}

// badSector is the one that every request is about.
const badSector = 16

// trouble is what happens to one request.
type trouble struct {
	name   string
	fail   func(since time.Duration, write bool, lba uint64) error
	op     blk.Op
	slow   time.Duration // of a flush
	status uint8
	events []string
}

// TestVolumeInTrouble has one request meet what storage does now and then: the guest waits or gets the error that a disk would
// give, and people are told which, once.
func TestVolumeInTrouble(t *testing.T) {
	// always is a fault that stays, and passing one that is over after some seconds.
	always := func(only bool, err error) func(time.Duration, bool, uint64) error {
		return func(_ time.Duration, _ bool, lba uint64) error {
			if only && lba != badSector {
				return nil
			}
			return err
		}
	}
	lasting := func(passes time.Duration, err error) func(time.Duration, bool, uint64) error {
		return func(since time.Duration, _ bool, _ uint64) error {
			if since < passes {
				return err
			}
			return nil
		}
	}
	passing := func(err error) func(time.Duration, bool, uint64) error { return lasting(3*time.Second, err) }
	noReads := []string{"disk root waits: the storage can't read", "the disks' requests go on after 1m0s"}
	linux := says(2, 8, 0) // Linux's target, whatever has happened
	const over = "the disks' requests go on after 3s"
	for _, c := range []trouble{
		{"well", always(false, nil), blk.OpRead, 0, blk.StatusOK, nil},
		{"full", passing(says(7, 0x27, 7)), blk.OpWrite, 0, blk.StatusOK, []string{"disk root waits: the storage is full", over}},
		{"full on Linux", passing(linux), blk.OpWrite, 0, blk.StatusOK, []string{"disk root waits: the storage can't write: it is full, or one of its disks fails", over}},
		{"bad block", always(true, says(3, 0x11, 0)), blk.OpRead, 0, blk.StatusIOError, []string{
			"disk root waits: the storage can't read", "disk root has blocks that the storage can't use: a read at sector 16 failed, and the guest was told", "the disks' requests go on after 5s",
		}},
		{"bad block on Linux", always(true, linux), blk.OpRead, 0, blk.StatusIOError, []string{
			"disk root waits: the storage can't read", "disk root has blocks that the storage can't use: a read at sector 16 failed, and the guest was told", "the disks' requests go on after 5s",
		}},
		{"no block on Linux for a while", lasting(time.Minute, linux), blk.OpRead, 0, blk.StatusOK, noReads},
		{"no block for a while", lasting(time.Minute, says(3, 0x11, 0)), blk.OpRead, 0, blk.StatusOK, noReads},
		{"no block for a while, to a write", lasting(time.Minute, says(3, 0x0c, 0)), blk.OpWrite, 0, blk.StatusOK, []string{
			"disk root waits: the storage can't write: it is full, or one of its disks fails", noReads[1],
		}},
		{"mapped elsewhere", passing(iscsi.ErrReplaced), blk.OpWrite, 0, blk.StatusOK, []string{"disk root waits: the volume's address leads to another unit", over}},
		{"long flush", always(false, nil), blk.OpFlush, time.Minute, blk.StatusOK, []string{
			"disk root waits: the storage has been busy with a flush for 10s", "the disks' requests go on after 1m0s",
		}},
	} {
		t.Run(c.name, func(t *testing.T) { synctest.Test(t, c.test) })
	}
}

// test sends the request, and looks at its end and at the events.
func (c trouble) test(t *testing.T) {
	begin := time.Now()
	memory := volume.NewMemory(1<<10, volume.SectorSize)
	s := memory.Session("a")
	if err := s.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	d, err := volume.NewDiskIO(&sick{s, func(write bool, lba uint64) error { return c.fail(time.Since(begin), write, lba) }, c.slow}, volume.Extent{Blocks: 1 << 10})
	if err != nil {
		t.Fatal(err)
	}
	var events []api.Event
	server := &Server{
		Disks: []*volume.DiskIO{d}, Names: []string{"root"}, Online: func() bool { return true }, Note: func(string) {},
		Event: func(e api.Event) {
			e.VM = "db"
			events = append(events, e)
		},
	}
	request := blk.Request{Op: c.op, Sector: badSector, Len: volume.SectorSize}
	if c.op == blk.OpWrite {
		request.Data = make([]byte, volume.SectorSize)
	}
	done, ok := server.serve(t.Context(), board.Effect{Kind: board.DiskRequest, Request: request})
	if !ok || done.Kind != event.DiskDone || done.Status != c.status {
		t.Errorf("after %v: %+v, %v", time.Since(begin), done, ok)
	}
	var told []string
	for _, e := range events {
		told = append(told, e.What)
		if x := eventtext.Explain(e, ""); strings.HasPrefix(x.Text, "db: ") {
			t.Errorf("people are told %q of %+v", x.Text, e)
		}
		line := eventtext.Recognize(api.Event{VM: e.VM, What: e.What}) // as an older host would tell it
		if e.Reason != line.Reason || e.CauseReason != line.CauseReason {
			t.Errorf("%q has the codes %s and %s, want %s and %s", e.What, e.Reason, e.CauseReason, line.Reason, line.CauseReason)
		}
	}
	if !slices.Equal(told, c.events) {
		t.Errorf("events:\n%s\nwant\n%s", strings.Join(told, "\n"), strings.Join(c.events, "\n"))
	}
}
