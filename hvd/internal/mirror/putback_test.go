package mirror

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
	"github.com/duet-ft/duet/image/tier"
)

// image copies the host's disk. It returns a function that puts the copy back while the host is
// off, and that may also take the host's memory of the disk.
func (h *testHost) image() (putBack func(forget bool)) {
	clone, err := os.ReadFile(h.device)
	h.pair.must(err)
	return func(forget bool) {
		h.pair.restored.Store(true)
		h.pair.must(os.WriteFile(h.device, clone, 0o600))
		if forget {
			h.pair.must(os.Remove(h.cfg.StateFile))
		}
	}
}

func (h *testHost) stored() core.Stored {
	start := make([]byte, core.StartSize)
	f, err := os.Open(h.device)
	h.pair.must(err)
	_, err = f.ReadAt(start, 0)
	h.pair.must(errors.Join(err, f.Close()))
	s, _ := core.ParseHeader(start) // the caller asks again if it was being written
	return s
}

// awaitStale waits until the host's disk is out of service as an image, and the host has stopped
// waiting for its partner.
func (h *testHost) awaitStale() api.MirrorDisk {
	h.pair.tb.Helper()
	_, _ = h.CanForce(h.pair.ctx, false) // it returns after that wait
	m := h.await("a stale disk", func(m api.Mirror) bool { return m.Disks[0].Stale })
	if m.State != api.MirrorWaiting || m.Disks[0].State != api.DiskBehind || !strings.Contains(m.Disks[0].Fault, "earlier state") {
		h.pair.tb.Fatalf("got %+v", m)
	}
	return m.Disks[0]
}

// snapshot returns a function that puts the witness back.
func (p *testPair) snapshot() (putBack func()) {
	w := p.witness.Load()
	w.mu.Lock()
	defer w.mu.Unlock()
	old := w.Witness
	return func() {
		p.restored.Store(true)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.Witness = old
	}
}

// A disk is cloned while its host is off, and is put back from the clone some restarts later. A
// RAID controller that comes up with the stale half of its RAID 1 does the same.
func TestOldCloneIsComparedWhole(t *testing.T) {
	t.Parallel()
	for name, forget := range map[string]bool{"its host knows": false, "only the partner knows": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p, a, b := startPair(t, 32*mib)
			b.stop()
			putBack := b.image()
			b.start()
			p.awaitMirrored()
			data := p.write(a.login("a"), 8*mib, mib)
			b.restart()
			p.awaitMirrored()

			b.stop()
			putBack(forget)
			b.hang.Lock()
			b.start()
			a.await("news of the stale disk", func(m api.Mirror) bool { return m.Disks[1].Stale })
			b.hang.Unlock()
			p.wantEqualDisks()
			a.kill()
			if p.want(b.login("b"), 8*mib, data); b.status().Disks[0].Stale {
				t.Error("the disk stays stale")
			}
		})
	}
}

// Both hosts lose power, and one comes back with an image of the same term. It would win the tie.
func TestImageOfTheSameTermNeverLeads(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	putBack, began := a.image(), time.Now().Add(-time.Millisecond)
	data := p.write(a.login("a"), mib, 8192)
	b.await("the time of the write", func(m api.Mirror) bool { return m.Disks[0].LastWrite.After(began) })
	p.must(errors.Join(a.Park(p.ctx, true), b.Park(p.ctx, true)))
	a.stop()
	b.stop()
	putBack(true)
	p.witness.Load().down.Store(true)
	a.start()
	b.start()
	a.awaitStale()
	p.witness.Load().down.Store(false)
	p.want(a.login("a"), mib, data)
	p.wantEqualDisks()
}

// The partner is off, so only the host knows that its disk has gone on since the image.
func TestImageOfASoleDiskNeedsForce(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	b.stop()
	s, began := a.login("a"), time.Now()
	old := p.write(s, 0, 8192)
	a.await("a generation", func(api.Mirror) bool { return a.stored().At >= began.UnixMilli() })
	putBack := a.image()
	p.write(s, 0, 8192)
	ended := time.Now()
	a.stop()
	putBack(false)
	a.start()
	if d := a.awaitStale(); d.LastWrite.Before(began.Truncate(time.Millisecond)) || d.LastWrite.After(ended) {
		t.Errorf("the last write was at %v, and not between %v and %v", d.LastWrite, began, ended)
	}
	p.must(a.Force(p.ctx, false))
	p.want(a.login("a"), 0, old)
	b.start()
	p.wantEqualDisks()
}

// The owner finds the current disk again, and leaves the image in the host.
func TestCurrentDiskComesBack(t *testing.T) {
	tier.In(t, "slow")
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	b.stop()
	putBack := a.image()
	data := p.write(a.login("a"), 0, 8192)
	a.stop()
	current, err := os.ReadFile(a.device)
	p.must(err)
	putBack(false)
	a.start()
	a.awaitStale()
	a.stop()
	p.must(os.WriteFile(filepath.Join(a.files.Dir, "second"), current, 0o600))
	a.start()
	m := a.await("its disk", func(m api.Mirror) bool { return m.Leader == "a" || m.Disks[0].Stale })
	if m.Disks[0].Stale {
		t.Fatalf("got %+v", m.Disks[0])
	}
	p.want(a.login("a"), 0, data)
}

// After a forced start the other host returns, and sees the conflict. It boots first after the next
// power cut.
func TestConflictOutlastsReboots(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	a.kill()
	p.write(b.login("b"), 0, 8192)
	b.kill()
	a.start()
	a.awaitState(api.MirrorWaiting, api.WaitPartner)
	p.must(a.Force(p.ctx, false))
	data := p.write(a.login("a"), 0, 8192)
	b.start()
	b.await("its stop", func(m api.Mirror) bool { return m.State == api.MirrorConflict && m.Leader == "a" })
	a.kill()
	b.kill()
	b.start()
	if m := b.await("its verdict", func(m api.Mirror) bool { return m.State != api.MirrorWaiting }); m.State != api.MirrorConflict || m.Leader != "" {
		t.Fatalf("got %+v", m)
	}
	a.start()
	if m := b.await("a leader", func(m api.Mirror) bool { return m.Leader != "" }); m.Leader != "a" {
		t.Fatalf("got %+v", m)
	}
	p.want(a.login("a"), 0, data)
}

// The witness's NAS is rolled back while one host runs alone, which goes on polling it.
func TestWitnessGetsAForgottenVoteAgain(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	putBack, w := p.snapshot(), p.witness.Load()
	a.kill()
	p.write(b.login("b"), 0, 8192)
	w.full.Store(true)
	putBack()
	m := b.await("the loss", func(m api.Mirror) bool { return !m.Witness.Forgot.IsZero() && !m.Witness.OK })
	if !strings.Contains(m.Witness.Fault, "can't store it") {
		t.Errorf("got %+v", m.Witness)
	}
	w.full.Store(false)
	b.await("the witness", func(m api.Mirror) bool { return m.Witness.OK })
	b.kill()
	a.start()
	a.awaitState(api.MirrorWaiting, api.WaitPartner)
}

// The witness is rolled back while both hosts are off, and the one with old data boots first.
func TestVoteThatWasGrantedTwice(t *testing.T) {
	tier.In(t, "slow")
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	putBack := p.snapshot()
	a.kill()
	b.awaitState(api.MirrorDegraded, "")
	b.kill()
	putBack()
	a.start()
	a.awaitState(api.MirrorDegraded, "")
	a.kill()
	b.start()
	b.await("the loss", func(m api.Mirror) bool {
		return !m.Witness.Forgot.IsZero() && !m.Witness.OK && strings.Contains(m.Witness.Fault, errGivenAway.Error())
	})
}

// A disk that is Sole after a hand-over has never needed the vote. It stores it, and the host saves
// both the vote and the generation while it runs.
func TestHandOverIsStoredEverywhere(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	b.stop()
	h := a.stored()
	a.await("the state file", func(api.Mirror) bool {
		s := loadSaved(a.cfg.StateFile, p.spec.Volume)
		return s.Vote == core.Claim{Disk: h.Disk, Voter: h.Voter, Term: h.Term} && s.generation(h.Disk) >= h.Gen
	})
}

// After a forced start with an old disk, the witness may have granted later terms than the pair's.
func TestPairOvertakesTheWitness(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	w := p.witness.Load()
	w.mu.Lock()
	w.Term, w.Disk = 1000, NewID()
	w.mu.Unlock()
	b.await("a later term", func(api.Mirror) bool { return b.stored().Term > 1000 })
	a.kill()
	b.awaitState(api.MirrorDegraded, "")
}

func TestStateFileIsWrittenRarely(t *testing.T) {
	last := remembered{saved: saved{Gen: 5}, at: time.Now()}
	for name, c := range map[string]struct {
		edit func(r *remembered)
		want bool
	}{
		"an idle day":       {func(r *remembered) { r.at = r.at.Add(24 * time.Hour) }, false},
		"a new generation":  {func(r *remembered) { r.Gen++ }, false},
		"a minute of those": {func(r *remembered) { r.Gen, r.at = 35, r.at.Add(time.Minute) }, true},
		"a new state":       {func(r *remembered) { r.Gen, r.State = 6, core.Sole }, true},
		"a vote":            {func(r *remembered) { r.Vote.Term++ }, true},
	} {
		now := last
		if c.edit(&now); now.outdates(last) != c.want {
			t.Errorf("after %s: got %t", name, !c.want)
		}
	}
}

// A partner's report may arrive before its state, without which an image could ask for the vote.
func TestMeetingNeedsTheState(t *testing.T) {
	p, s := new(process), &stream{report: report{Header: new(core.Header)}}
	if p.noteMeeting(s); p.met {
		t.Error("a report is enough")
	}
	s.state = new(core.Message)
	if p.noteMeeting(s); !p.met {
		t.Error("the state isn't enough")
	}
}
