package continuity

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/arbiter"
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/internal/stamp"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/writecache"
)

const volumeBlocks = 1 << 17

// site is a pair of hosts and a volume in memory, with the VM db.
type site struct {
	*testing.T
	memory *volume.Memory
	unit   string
	now    time.Time
	runs   uint64
	a, b   *host
}

type host struct {
	*Ledger
	off    bool
	events []api.Reason
	// stalled are the replicas that wait for a lost volume. It is nil while the host has the volume.
	stalled []Replica
}

func newSite(t *testing.T) *site {
	s := &site{T: t, memory: volume.NewMemory(volumeBlocks, 512), unit: "nas", now: time.Date(2027, 1, 4, 12, 0, 0, 0, time.UTC)}
	s.must(volume.Format(t.Context(), s.memory.Session("x")))
	s.a, s.b = &host{}, &host{}
	dir := t.TempDir()
	for name, pair := range map[string][2]*host{"a": {s.a, s.b}, "b": {s.b, s.a}} {
		h, other := pair[0], pair[1]
		h.Ledger = New(Config{
			Path: filepath.Join(dir, name), Poll: 3 * time.Second, Now: func() time.Time { return s.now },
			Unit: func() string { return s.unit }, Halted: func(context.Context, string) bool { return true }, Wake: func() {},
			Stalled: func(context.Context) ([]Replica, bool) { return h.stalled, h.stalled != nil },
			Emit:    func(r api.Reason, _ ...any) { h.events = append(h.events, r) }, Log: func(line string) { t.Log(line) },
			Exchange: func(ctx context.Context, m Message) (Message, error) {
				if other.off {
					return Message{}, errors.New("it is off")
				}
				return other.Exchange(ctx, m), nil
			},
		})
	}
	s.poll()
	s.create("db")
	s.poll()
	return s
}

func (s *site) must(errs ...error) {
	s.Helper()
	if err := errors.Join(errs...); err != nil {
		s.Fatal(err)
	}
}

// open is a new login.
func (s *site) open() *volume.Volume {
	v, err := volume.Open(s.Context(), s.memory.Session("x"))
	s.must(err)
	return v
}

func (s *site) create(name string) {
	v := s.open()
	def, err := define.Create(s.Context(), v, volume.Definition{
		Name: name, Slot: volume.AutoSlot, MemoryMiB: 64, Boot: volume.BootFirmware, Disks: []volume.DiskDef{{Name: "root", SizeBytes: 1 << 20}},
	})
	s.must(err)
	s.must(v.Fill(s.Context(), def, "root", volume.DiskNew, func(context.Context, *volume.DiskIO) error { return nil }))
}

// poll has the hosts that are on log in, check the volume, and do their background work.
func (s *site) poll() {
	s.Helper()
	for _, h := range []*host{s.a, s.b, s.a} {
		if !h.off {
			_, err := h.Check(s.Context(), s.open())
			s.must(err)
			h.Flush(s.Context())
		}
	}
}

// reboot makes a host forget all but its file.
func (h *host) reboot() { h.Ledger, h.off = New(h.cfg), false }

func (s *site) share() (volume.Share, stamp.Store, *volume.DiskIO) {
	v := s.open()
	share, err := v.ShareOf(s.Context(), "db")
	s.must(err)
	disks, _, err := share.Open(v.Blocks())
	s.must(err)
	return share, stamp.StoreOf(v.Blocks(), share, disks), disks[0]
}

// swap gives db's arbiter block its next epoch.
func (s *site) swap(kind pair.BlockKind, owner pair.HostID) {
	share, store, _ := s.share()
	b, err := define.Block(s.Context(), s.open(), share.Definition)
	b.Epoch, b.Kind, b.Owner = b.Epoch+1, kind, owner
	s.must(err, store.Blocks.Write(s.Context(), store.Arbiter, arbiter.Encode(b, 512)), store.Blocks.Sync(s.Context()))
}

func (s *site) start() { s.swap(pair.Solo, 1) }
func (s *site) stop()  { s.swap(pair.Free, 0) }

// write changes a page of db's disk, as a release without stamps does.
func (s *site) write(page uint64, value byte) {
	_, store, disk := s.share()
	s.must(disk.Write(s.Context(), page*8, bytes.Repeat([]byte{value}, 4096)), store.Blocks.Sync(s.Context()))
}

// stamp has time pass, and stamps db's slot.
func (s *site) stamp(after time.Duration) {
	s.now, s.runs = s.now.Add(after), s.runs+1
	v := s.open()
	s.must(stamp.Advance(s.Context(), v, 0, s.runs, func() time.Time { return s.now }), v.Blocks().Sync(s.Context()))
}

// run starts db, has it write, and stops it, under the eyes of the hosts.
func (s *site) run(value byte) {
	s.start()
	s.write(77, value)
	s.stamp(time.Hour)
	s.poll()
	s.stop()
	s.poll()
}

// copy returns the first blocks of the volume on another unit.
func (s *site) copy(blocks uint64) *volume.Memory {
	image, to := make([]byte, blocks*512), volume.NewMemory(volumeBlocks, 512)
	s.must(s.memory.Session("x").Read(s.Context(), 0, image), to.Session("x").Write(s.Context(), 0, image), to.Session("x").Sync(s.Context()))
	return to
}

func (s *site) use(m *volume.Memory, unit string) {
	s.memory, s.unit = m, unit
	s.poll()
}

// want fails unless each host that is on has an alert with that text, or none for "".
func (s *site) want(text string) {
	s.Helper()
	for _, h := range []*host{s.a, s.b} {
		got := h.Verdict().Outdated
		if !h.off && (got != nil && (text == "" || !strings.Contains(got.Text, text)) || got == nil && text != "" || (got == nil) != (h.Refusal() == nil)) {
			s.Fatalf("the verdict is %+v, want %q", got, text)
		}
	}
}

func (s *site) accept(h *host) Verdict {
	verdict, err := h.Accept(s.Context(), s.open(), false)
	s.must(err)
	s.poll()
	return verdict
}

func TestRollbackLastsUntilItIsAccepted(t *testing.T) {
	s := newSite(t)
	s.run(1)
	old := s.copy(volumeBlocks)
	s.start()
	s.stamp(3 * time.Hour)
	s.poll()
	s.use(old, "nas")
	const text = "The volume has gone back in time by up to 3 hours, from 2027-01-04 16:00:00 UTC to 2027-01-04 13:00:00 UTC, and lacks data of db"
	s.want(text)
	s.a.reboot()
	s.b.reboot()
	s.poll()
	s.want(text)
	if got := s.accept(s.b); !slices.Equal(got.Stopped, []string{"db"}) || got.Outdated.Text != text || !got.Sudden {
		t.Errorf("accepted: %+v", got)
	}
	s.want("")
	if want := []api.Reason{api.ReasonVolumeOutdated, api.ReasonVolumeOutdated, api.ReasonVolumeAccepted}; !slices.Equal(s.b.events, want) {
		t.Errorf("events: %v", s.b.events)
	}
	s.run(2)
	s.want("")
}

func TestNewerDataThatReturnsNeedsNoConsent(t *testing.T) {
	s := newSite(t)
	old, newer := s.copy(volumeBlocks), s.memory
	s.run(1)
	s.use(old, "nas")
	s.want("to before its first recorded write")
	s.use(newer, "nas")
	s.want("")
	if last := s.a.events[len(s.a.events)-1]; last != api.ReasonVolumeCurrent {
		t.Errorf("the last event: %s", last)
	}
}

func TestEitherHostsMemoryCounts(t *testing.T) {
	s := newSite(t)
	old := s.copy(volumeBlocks)
	s.b.off = true
	s.run(1)
	s.b.reboot()
	s.use(old, "nas")
	s.want("lacks data of db")
	s.a.off = true // b has taken the loss over
	s.b.reboot()
	s.poll()
	s.want("lacks data of db")
	s.accept(s.b) // and that counts for a, too
	s.a.reboot()
	s.poll()
	s.want("")
}

// A VM that runs must not end for the memory of a host that may have used another copy, nor for a
// damaged block of another VM.
func TestWhatIsNotSudden(t *testing.T) {
	s := newSite(t)
	old := s.copy(volumeBlocks)
	s.b.off = true
	s.run(1)
	s.a.off = true
	s.b.reboot()
	s.use(old, "nas")
	s.want("")
	s.a.off = false
	s.poll()
	s.poll()
	s.want("lacks data of db")
	if s.b.Verdict().Sudden {
		t.Error("a partner's memory ends all VMs")
	}
	s.accept(s.a)
	s.poll()
	s.write(255, 9)
	s.poll()
	s.want("lacks data of db")
	if s.a.Verdict().Sudden {
		t.Error("a sample ends all VMs")
	}
}

// After an acceptance, the state that was given up is outdated itself.
func TestAbandonedHistoryIsOutdated(t *testing.T) {
	s := newSite(t)
	old, abandoned := s.copy(volumeBlocks), s.memory
	s.run(1)
	s.run(2)
	s.use(old, "nas")
	s.accept(s.a)
	s.use(abandoned, "nas")
	s.want("gone back")
	s.accept(s.a)
	s.want("")
}

func TestWhatACopyMayLack(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(*site)
		want      string
	}{
		"nothing": {func(*site) {}, ""},
		"a backup": {func(s *site) {
			s.swap(pair.Solo, 2)
			s.poll()
			for _, mib := range []int{65, 64} { // as its spool raises the generation
				s.must(s.open().Modify(s.Context(), "db", func(d *volume.Definition) { d.MemoryMiB = mib }))
			}
			s.stop()
		}, ""},
		"a run":                {func(s *site) { s.run(2) }, "lacks data of db"},
		"a run without stamps": {func(s *site) { s.start(); s.write(5, 2); s.poll(); s.stop() }, "lacks data of db"},
		"a job on the disk":    {func(s *site) { s.swap(pair.Solo, 2); s.stamp(time.Minute); s.stop() }, "lacks data of db"},
		"an offline import":    {func(s *site) { s.swap(pair.Solo, 2); s.write(255, 2); s.stop() }, "isn't as the pair left it"},
		"a new VM":             {func(s *site) { s.create("web") }, "lacks data of web, and changes of VMs"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.run(1)
			copied := s.copy(volumeBlocks)
			c.meanwhile(s)
			s.poll()
			s.memory = copied
			preview, err := s.a.Compare(t.Context(), s.open(), "new", nil)
			s.must(err)
			s.want("")
			s.use(copied, "new")
			if s.want(c.want); (preview.Outdated == nil) != (c.want == "") {
				t.Errorf("the preview differs: %+v", preview.Outdated)
			}
		})
	}
}

func TestCopyThatBrokeOff(t *testing.T) {
	for name, c := range map[string]struct {
		unit, want string
		forget     bool
	}{
		"at a new address":        {"new", "incomplete copy", false},
		"at the same address":     {"nas", "lacks data of db", false},
		"on hosts that know none": {"new", "incomplete copy", true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.start()
			s.write(255, 1)
			s.stop()
			s.poll()
			if c.forget {
				s.must(os.Remove(s.a.cfg.Path))
				s.a.reboot()
				s.b.off = true
			}
			_, _, disk := s.share()
			s.use(s.copy(disk.Extent().FirstLBA+1000), c.unit)
			s.want(c.want)
			s.accept(s.a)
			s.want("")
		})
	}
}

func TestUnknownVolumeIsReported(t *testing.T) {
	s := newSite(t)
	if len(s.a.events) > 0 {
		t.Errorf("for a new volume: %v", s.a.events)
	}
	s.must(os.WriteFile(s.a.cfg.Path, []byte("{damaged"), 0o600))
	s.a.reboot()
	s.b.off = true
	s.poll()
	if s.want(""); !slices.Equal(s.a.events, []api.Reason{api.ReasonVolumeUnchecked}) {
		t.Errorf("events: %v", s.a.events)
	}
}

// lastWrite is a proof that db's page 77 holds a value.
func lastWrite(value byte) stamp.Proof {
	var c writecache.Cache
	c.Write(0, 77*8, bytes.Repeat([]byte{value}, 512))
	c.Trim(c.Flush())
	return stamp.Proof{Samples: c.Samples()}
}

func TestReportOfAProcess(t *testing.T) {
	s := newSite(t)
	s.start()
	s.write(77, 1)
	share, _, _ := s.share()
	s.a.Report(share.Definition, lastWrite(2))
	if !s.a.Reported("db") {
		t.Error("db could start before the report is judged")
	}
	s.poll()
	s.want("lacks data of db")
	s.accept(s.b)
	s.a.Report(share.Definition, lastWrite(2)) // by a replica that was slow
	s.poll()
	if s.want(""); s.a.Reported("db") || s.a.Proof(share.Definition).Era != 1 {
		t.Errorf("the next process gets %+v", s.a.Proof(share.Definition))
	}
}

// lostWrite has both hosts remember that the volume lacks db's last write, and then cuts a off. It
// returns the newer volume, which has that write. Both volumes have the same stamps.
func lostWrite(s *site) (newer *volume.Memory) {
	s.start()
	s.stamp(time.Minute)
	s.write(77, 1)
	s.poll()
	old, newer := s.copy(volumeBlocks), s.memory
	s.write(77, 2)
	share, _, _ := s.share()
	proof := lastWrite(2)
	proof.Host = 1 // This is the owner in site.start.
	s.b.Report(share.Definition, proof)
	s.use(old, "nas")
	s.poll()
	s.want("lacks data of db")
	s.a.off = true
	return newer
}

func TestGuestMayOverwriteWhatHasReturned(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		s := newSite(t)
		s.use(lostWrite(s), "nas")
		s.want("")
		if restarts { // Host b forgets a's record until a is back.
			s.b.reboot()
		}
		s.start()
		s.write(77, 3)
		s.poll()
		s.want("")
		s.a.off = false
		s.poll()
		s.want("")
	}
}

func TestWriteThatIsLostAgainIsMissed(t *testing.T) {
	s := newSite(t)
	newer := lostWrite(s)
	old := s.memory
	s.use(newer, "nas")
	s.use(old, "nas")
	s.want("lacks data of db")
}

func TestRunningOnAnOlderVolumeHidesNoLoss(t *testing.T) {
	s := newSite(t)
	lostWrite(s)
	s.must(os.Remove(s.b.cfg.Path))
	s.b.reboot()
	s.poll()
	s.start()
	s.stamp(time.Minute)
	s.poll()
	s.want("")
	s.a.off = false
	s.poll()
	s.want("lacks data of db")
}

// stalledPrimary starts db, and returns a replica whose last write the volume lacks.
func stalledPrimary(s *site) Replica {
	s.start()
	s.write(77, 1)
	s.poll()
	share, _, _ := s.share()
	last := lastWrite(2)
	last.Epoch = 2
	return Replica{share.Definition, &last}
}

// The NAS dies, and its replica has the last stamp but not the last write. The host restarts.
func TestStalledProcessIsRemembered(t *testing.T) {
	for unit, want := range map[string]string{"replica": "lacks data of db", "nas": ""} {
		s := newSite(t)
		s.a.stalled = []Replica{stalledPrimary(s)}
		s.a.recall(t.Context())
		s.a.save(false)
		s.a.reboot()
		s.a.stalled = nil
		s.use(s.memory, unit)
		s.want(want)
	}
}

// The same, but the owner moves the other host first, and the primary's host stays off.
func TestPartnersStalledProcessIsRemembered(t *testing.T) {
	for name, c := range map[string]struct {
		epochOnB uint64 // 0 without a replica
		want     string
	}{
		"b has no replica":    {0, "lacks data of db"},
		"b has the secondary": {2, "lacks data of db"},
		"b has taken over":    {3, ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			primary := stalledPrimary(s)
			s.a.stalled, s.b.stalled = []Replica{primary}, []Replica{}
			if c.epochOnB > 0 {
				s.b.stalled = []Replica{{primary.Definition, &stamp.Proof{Epoch: c.epochOnB}}}
			}
			if c.epochOnB > primary.Proof.Epoch {
				s.swap(pair.Solo, 2)
			}
			verdict, err := s.b.Compare(t.Context(), s.open(), "replica", nil)
			if err != nil || (verdict.Outdated == nil) != (c.want == "") {
				t.Errorf("in advance: %+v, %v", verdict.Outdated, err)
			}
			s.a.off, s.b.stalled = true, nil
			s.b.reboot()
			s.use(s.memory, "replica")
			s.want(c.want)
		})
	}
}

func TestLossIsSavedAtOnce(t *testing.T) {
	s := newSite(t)
	s.b.off = true
	s.start()
	s.poll()
	old := s.copy(volumeBlocks)
	s.stamp(time.Second)
	for _, m := range []*volume.Memory{s.memory, old} {
		s.memory = m
		_, err := s.a.Check(t.Context(), s.open())
		s.must(err)
		s.a.save(false)
	}
	s.a.reboot()
	s.poll()
	s.want("lacks data of db")
}

func TestReplicasThatCanContinue(t *testing.T) {
	s := newSite(t)
	s.start()
	s.write(77, 1)
	s.poll()
	share, _, _ := s.share()
	grown := share.Definition
	grown.Disks = []volume.DiskDef{{Name: "root", SizeBytes: 2 << 20}}
	for name, c := range map[string]struct {
		Replica
		continues bool
	}{
		"it has lost nothing":     {Replica{share.Definition, new(lastWrite(1))}, true},
		"it lacks its last write": {Replica{share.Definition, new(lastWrite(2))}, false},
		"its disk has grown":      {Replica{grown, new(lastWrite(1))}, false},
		"it doesn't answer":       {Replica{share.Definition, nil}, false},
	} {
		v, err := s.a.Compare(t.Context(), s.open(), s.unit, []Replica{c.Replica})
		if err != nil || (v.Outdated == nil) != c.continues || (len(v.Interrupted) == 0) != c.continues {
			t.Errorf("%s: %+v, %v", name, v, err)
		}
	}
}

// What a host has read from the target's cache is no proof.
func TestLostWriteCacheIsNoRollback(t *testing.T) {
	s := newSite(t)
	s.run(1)
	share, store, disk := s.share()
	block, err := define.Block(t.Context(), s.open(), share.Definition)
	block.Epoch, block.Kind, block.Owner = block.Epoch+1, pair.Solo, 1
	s.must(err, store.Blocks.Write(t.Context(), store.Arbiter, arbiter.Encode(block, 512)))
	s.poll()
	s.memory.Crash(nil)
	s.poll()
	s.want("")

	s.start()
	s.stop()
	s.must(disk.Write(t.Context(), 0, bytes.Repeat([]byte{9}, 512))) // the guest's last, without a flush
	s.poll()
	s.memory.Crash(nil)
	s.poll()
	s.want("")
}

func TestRunningVMIsSavedOnceAMinute(t *testing.T) {
	s := newSite(t)
	s.start()
	s.poll()
	var saves int
	for range 60 {
		before, _ := os.ReadFile(s.a.cfg.Path)
		s.stamp(3 * time.Second)
		_, err := s.a.Check(t.Context(), s.open())
		s.a.save(false)
		after, readErr := os.ReadFile(s.a.cfg.Path)
		if s.must(err, readErr); !bytes.Equal(before, after) {
			saves++
		}
	}
	if saves != 3 {
		t.Errorf("%d saves in three minutes", saves)
	}
}
