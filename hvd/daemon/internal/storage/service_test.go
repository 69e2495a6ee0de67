package storage_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/daemontest"
	"github.com/duet-ft/duet/hvd/daemon/internal/daemontest/storagetest"
	"github.com/duet-ft/duet/hvd/volume"
)

// site is a pair whose hosts have logged in, and have found the VM db.
type site struct {
	*testing.T
	*storagetest.Pair
	link *daemontest.Pair
}

func onSite(t *testing.T, test func(s site)) {
	synctest.Test(t, func(t *testing.T) {
		p := daemontest.NewPair(t, admit.Silent)
		s := site{t, storagetest.New(t, p), p}
		s.Create("db")
		p.Start()
		settle()
		test(s)
	})
}

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// settle is long enough for a host to notice a closed session, log in again and compare the volume.
func settle() { pass(3*daemontest.Poll + daemontest.Retry) }

func (s site) both() []*storagetest.Host { return []*storagetest.Host{s.A, s.B} }

// put has some hosts log in to m in place of the volume.
func (s site) put(m *volume.Memory, hosts ...*storagetest.Host) {
	s.Serve(storagetest.Target, m)
	for _, h := range hosts {
		h.LogOut()
	}
	settle()
}

func (s site) wantLine(h *storagetest.Host, text string) {
	s.Helper()
	if line := h.Service.Line(); !strings.Contains(line, text) || text == "ok" && line != text {
		s.Errorf("host %s: the volume is %q, want %q", h.Name, line, text)
	}
}

// wantProcess checks why a VM must have no process on a host. An empty reason means that it may.
func (s site) wantProcess(h *storagetest.Host, vm string, want api.Reason) {
	s.Helper()
	if got := h.Gate.Ask(s.Context(), admit.Request{Action: admit.KeepProcess, Subject: vm}); got.Reason != want {
		s.Errorf("host %s, VM %s: %+v, want the reason %q", h.Name, vm, got, want)
	}
}

// wantChange checks why a host can't change the volume. An empty reason means that it can.
func (s site) wantChange(h *storagetest.Host, want api.Reason) {
	s.Helper()
	err := h.Session.Change(s.Context(), func(v *volume.Volume) error {
		return v.Modify(s.Context(), "db", func(def *volume.Definition) { def.MemoryMiB++ })
	})
	if e, ok := errors.AsType[*api.Error](err); (err == nil) != (want == "") || ok && e.Reason != want {
		s.Errorf("a change on host %s: %v, want the reason %q", h.Name, err, want)
	}
}

func events(h *storagetest.Host, reason api.Reason) (vms []string) {
	for _, e := range h.Report.Events() {
		if e.Reason == reason {
			vms = append(vms, e.VM)
		}
	}
	return vms
}

func running(vm string) api.VM {
	return api.VM{Name: vm, Role: "solo", Live: true, Owner: api.OwnerThis}
}

func TestBothHostsFollowTheDefinitions(t *testing.T) {
	onSite(t, func(s site) {
		s.Create("web")
		pass(daemontest.Poll)
		for _, h := range s.both() {
			s.wantLine(h, "ok")
			if defs := h.Fleet.Definitions(); len(defs) != 2 {
				s.Errorf("host %s has %v", h.Name, defs)
			}
		}
	})
}

func TestFailedReadsNeedNoNewLogin(t *testing.T) {
	onSite(t, func(s site) {
		s.A.SetFault(func(string, volume.Op) error { return errors.New("connection lost") })
		settle()
		s.wantLine(s.A, "connection lost")
		s.A.SetFault(nil)
		pass(daemontest.Poll)
		s.wantLine(s.A, "ok")
		if n := s.A.Logins.Load(); n != 1 {
			s.Errorf("%d logins", n)
		}
	})
}

func TestLoginIsRetriedUntilTheVolumeReturns(t *testing.T) {
	onSite(t, func(s site) {
		s.A.SetFault(func(string, volume.Op) error { return errors.New("connection refused") })
		s.A.LogOut()
		settle()
		before := s.A.Logins.Load()
		pass(10 * daemontest.Retry)
		if n, logged := s.A.Logins.Load()-before, s.A.Logged("no volume: connection refused"); n != 10 || logged != 1 {
			s.Errorf("%d logins in 10 periods, and %d lines in the log", n, logged)
		}
		s.wantLine(s.A, "connection refused")
		s.wantChange(s.A, pair.ReasonVolumeLost)
		s.A.Set(admit.Facts{admit.Silent: "VM db"})
		if err := s.A.Gate.Check(t.Context(), admit.TestHost); err != nil {
			s.Errorf("a hardware test without the volume: %v", err)
		}
		s.Create("web")
		s.A.SetFault(nil)
		pass(daemontest.Retry)
		s.wantLine(s.A, "ok")
		s.wantChange(s.A, "")
		if defs := s.A.Fleet.Definitions(); len(defs) != 2 {
			s.Errorf("after the return, host a has %v", defs)
		}
	})
}

func TestForeignVolumeIsNotJoined(t *testing.T) {
	onSite(t, func(s site) {
		blank := volume.NewMemory(1<<17, 512)
		s.put(blank, s.A)
		s.wantLine(s.A, "duet volume format")
		if list, _, err := blank.Session("test").Registrations(s.Context()); err != nil || len(list) != 0 {
			s.Errorf("registered: %v, %v", list, err)
		}
	})
}

func TestFencedHostRejoinsForAChange(t *testing.T) {
	onSite(t, func(s site) {
		if err := s.Memory.Session("b").Fence(s.Context(), s.Memory.Session("a").Port()); err != nil {
			s.Fatal(err)
		}
		s.wantChange(s.A, "")
	})
}

func TestOnTwoCopiesEachHostKeepsOnlyItsOwnVMs(t *testing.T) {
	onSite(t, func(s site) {
		s.A.Fleet.Set(running("db"))
		s.put(s.Copy(), s.B)
		for range 2 { // The result outlasts the hosts' session.
			s.wantProcess(s.A, "db", "")
			s.wantProcess(s.A, "web", api.ReasonVolumeCopy)
			s.wantProcess(s.B, "db", api.ReasonVolumeCopy)
			s.link.Cut()
			settle()
		}
		file := filepath.Join(s.B.Dir, "volume-copy.json")
		if _, err := os.Stat(file); err != nil {
			s.Errorf("a reboot would forget it: %v", err)
		}
		s.link.Connect()
		s.put(s.Memory, s.B)
		s.wantProcess(s.A, "web", "")
		s.wantProcess(s.B, "db", "")
		if _, err := os.Stat(file); err == nil {
			s.Error("a reboot would bring it back")
		}
	})
}

func TestOutdatedVolumeIsUnusableUntilResolved(t *testing.T) {
	for name, resolve := range map[string]func(site){
		"the newer data returns": func(s site) { s.put(s.Memory, s.both()...) },
		"the owner accepts it": func(s site) {
			if got, err := s.B.Service.AcceptVolume(s.Context()); err != nil || got.Outdated == nil {
				s.Errorf("accepted: %+v, %v", got, err)
			}
			settle()
		},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, func(s site) {
				old := s.Copy()
				s.Create("web")
				s.A.Fleet.Set(running("db"))
				settle()
				s.put(old, s.both()...)
				for _, h := range s.both() {
					s.wantLine(h, "gone back in time")
					s.wantProcess(h, "db", api.ReasonVolumeOutdated)
					s.wantChange(h, api.ReasonVolumeOutdated)
				}
				if ended := events(s.A, api.ReasonVMEnded); !slices.Equal(ended, []string{"db"}) {
					s.Errorf("reported as ended: %v", ended)
				}
				resolve(s)
				for _, h := range s.both() {
					s.wantLine(h, "ok")
					s.wantProcess(h, "db", "")
					s.wantChange(h, "")
				}
			})
		})
	}
}

// Host b never saw the newer data, so the volume hasn't gone back under its VM.
func TestPartnersMemorySparesARunningVM(t *testing.T) {
	onSite(t, func(s site) {
		s.link.Cut()
		s.put(s.Copy(), s.B)
		s.Create("web")
		s.B.Fleet.Set(running("db"))
		settle()
		s.A.LogOut()
		settle()
		s.wantLine(s.B, "ok")
		s.link.Connect()
		settle()
		s.wantLine(s.B, "gone back in time")
		s.wantProcess(s.B, "db", "")
		s.wantProcess(s.B, "web", api.ReasonVolumeOutdated)
	})
}

func TestWriteErrorReachesThePartner(t *testing.T) {
	onSite(t, func(s site) {
		s.A.Fleet.Set(running("db"))
		s.A.WriteErrors.Add(1)
		settle()
		if _, vms, open := s.B.Service.WriteErrors.Ledger().Open(); !open || !slices.Equal(vms, []string{"db"}) {
			s.Errorf("in doubt on host b: %v, %v", vms, open)
		}
		if done, err := s.B.Service.WriteErrors.Acknowledge(s.Context()); err != nil || !done.Any {
			s.Errorf("acknowledged: %+v, %v", done, err)
		}
		settle()
		if _, vms, open := s.A.Service.WriteErrors.Ledger().Open(); open {
			s.Errorf("still in doubt on host a: %v", vms)
		}
	})
}
