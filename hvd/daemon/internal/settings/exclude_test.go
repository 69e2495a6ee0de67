package settings

import (
	"fmt"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/daemon/internal/daemontest"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/volume"
)

// excluding has the VMs db and web, and excludes db and a VM old that was deleted.
func excluding(t *testing.T, test func(t *testing.T, a, b *host)) {
	onPair(t, func(t *testing.T, a, b *host) {
		a.units.Create("db")
		a.units.Create("web")
		pass(2 * daemontest.Poll)
		s := a.must(patch(`{"backup": {"url": "sftp://duet@nas/vms", "password": "x", "exclude": ["db", "old"]}}`))
		if s.Note != "" { // A note means that the partner lacks the change.
			t.Errorf("the note is %q", s.Note)
		}
		pass(2 * daemontest.Poll)
		test(t, a, b)
	})
}

// rename changes only the volume.
func (h *host) rename(old, name string) error {
	return h.Session.Change(h.t.Context(), func(v *volume.Volume) error { return v.Rename(h.t.Context(), old, "", name) })
}

func (h *host) renames(old, name string) {
	h.t.Helper()
	if err := h.service.Load().Renaming(h.t.Context(), func() error { return h.rename(old, name) }); err != nil {
		h.t.Fatal(err)
	}
}

func (h *host) excludes(want string) *hostcfg.Backup {
	h.t.Helper()
	b, err := hostcfg.LoadBackup(h.service.Load().store.Files.Config)
	if err != nil || fmt.Sprint(b.Exclude) != want {
		h.t.Fatalf("host %s has %+v, want the exclusions %s: %v", h.Name, b, want, err)
	}
	return b
}

// away has a host miss what happens, and restart without its partner.
func (h *host) away(meanwhile func()) {
	h.pair.Cut()
	h.SetFault(func(string, volume.Op) error { return errUpdater })
	h.LogOut()
	meanwhile()
	h.crash <- struct{}{}
	pass(0)
	h.pair.Cut()
	h.SetFault(func(string, volume.Op) error { return nil })
	pass(time.Minute)
}

func TestExclusionsFollowARename(t *testing.T) {
	excluding(t, func(t *testing.T, a, b *host) {
		for _, step := range [][3]string{{"db", "orders", "[old orders]"}, {"web", "old", "[orders]"}, {"orders", "web", "[web]"}} {
			a.renames(step[0], step[1])
			a.excludes(step[2])
			b.excludes(step[2])
			a, b = b, a
		}
		if a.service.Load().Renaming(t.Context(), func() error { return a.rename("web", "old") }) == nil {
			t.Error("two VMs have one name")
		}
		pass(time.Minute)
		a.excludes("[web]")
		b.excludes("[web]")
		a.must(patch(`{"backup": {"exclude": ["next"]}}`))
		a.renames("web", "next")
		b.excludes("[]")
	})
}

// TestExclusionsFollowAnInterruptedRename ends a host when it has changed only the volume.
func TestExclusionsFollowAnInterruptedRename(t *testing.T) {
	excluding(t, func(t *testing.T, a, b *host) {
		if err := a.rename("db", "orders"); err != nil {
			t.Fatal(err)
		}
		a.away(func() {
			pass(time.Minute)
			b.excludes("[old orders]")
		})
		a.excludes("[old orders]")
	})
}

func TestHostThatWasOffFollowsRenames(t *testing.T) {
	excluding(t, func(t *testing.T, a, b *host) {
		b.away(func() {
			a.renames("db", "orders")
			a.renames("web", "old")
			a.units.Create("db")
			a.must(patch(`{"backup": {"keep_last": 3}}`))
		})
		b.excludes("[orders]")
		a.pair.Connect()
		pass(time.Minute)
		if a.excludes("[orders]").KeepLast != 3 || b.excludes("[orders]").KeepLast != 3 {
			t.Error("the host that was off has undone a change of the settings")
		}
	})
}

// TestNewerExclusionsMeanThePresentNames sets the list of before the rename again, for a new VM.
func TestNewerExclusionsMeanThePresentNames(t *testing.T) {
	excluding(t, func(t *testing.T, a, b *host) {
		a.pair.Cut()
		a.renames("db", "orders")
		a.units.Create("db")
		a.must(patch(`{"backup": {"exclude": ["db", "old"]}}`))
		b.service.Load().adoptShared(t.Context(), a.service.Load().sharedEntries(t.Context()))
		a.pair.Connect()
		pass(time.Minute)
		a.excludes("[db old]")
		b.excludes("[db old]")
	})
}
