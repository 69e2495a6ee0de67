package nativetest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/console"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// mixed is a pair of two releases. The guest runs on host a, and host b gets the requests.
type mixed struct {
	powerRig
	a, b *api.Client
}

func startMixed(t *testing.T, cpus int, old string) mixed {
	r := startReleased(t, cpus, old)
	return mixed{r, r.API("a"), r.API("b")}
}

// TestReleasedFailover moves a guest between the releases in both directions, by switchover and
// by a host's death. Its client keeps the connection, and no increment is lost or repeated.
func TestReleasedFailover(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	for _, cpus := range []int{1, 4} {
		for _, old := range pairlab.Names {
			t.Run(fmt.Sprintf("cpus-%d-old-%s", cpus, old), func(t *testing.T) {
				t.Parallel()
				m := startMixed(t, cpus, old)
				client, n := dial(m.ctx, t, m.Dial), 0
				count := func() {
					n++
					check(t, client.expect("INCR n", fmt.Sprint(":", n)))
				}
				for _, from := range pairlab.Names {
					count()
					check(t, m.API(m.Peer(from)).PartnerAct(m.ctx, pairlab.Guest, "switchover"))
					m.protectedOn(m.Peer(from))
				}
				for _, victim := range pairlab.Names {
					count()
					check(t, m.Kill(victim))
					count()
					check(t, m.Restart(m.ctx, victim))
					m.protectedOn(m.Peer(victim))
				}
				checkNoDivergence(m.ctx, t, m.Pair)
				check(t, m.Shutdown(m.ctx), m.Fsck(m.ctx))
			})
		}
	}
}

// TestReleasedRequests asks a host of each release for what only its partner has or can do.
func TestReleasedRequests(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	for name, old := range map[string]string{"new-asks-old": "a", "old-asks-new": "b"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := startMixed(t, 1, old)
			for _, step := range []func(){m.console, m.history, m.backup, m.imports, m.users, m.longLists, m.actions, m.host} {
				step()
			}
		})
	}
}

func (m mixed) console() {
	check(m.t, dial(m.ctx, m.t, m.Dial).expect("ECHO", "+OK"))
	conn, err := m.b.OpenConsole(m.ctx, pairlab.Guest)
	check(m.t, err)
	defer conn.Close()
	line := []byte("through the partner\r")
	_, err = conn.Write(console.Frame{Kind: console.Input, Data: line}.Append(console.Frame{Kind: console.Resume}.Append(nil)))
	check(m.t, err)
	m.await("the echo", func() (bool, any) {
		shown, err := m.b.Console(m.ctx, pairlab.Guest)
		return bytes.Contains(shown, line), err
	})
}

func (m mixed) history() {
	client := dial(m.ctx, m.t, m.Dial)
	m.await("the partner's history", func() (bool, any) {
		check(m.t, errorOf(client.do("INCR n")))
		h, err := m.b.History(m.ctx, pairlab.Guest, "hour")
		return len(measured(h)) > 0, err
	})
}

func (m mixed) backup() {
	check(m.t, m.Keep(m.ctx, "in-the-backup"))
	source, err := m.b.ReadVM(m.ctx, pairlab.Guest, "", 0)
	check(m.t, err)
	if !bytes.Contains(firstDisk(m.ctx, m.t, source), []byte("in-the-backup")) {
		m.t.Error("the backup lacks the guest's write")
	}
	job := jobsOf(m.ctx, m.t, m.Pair)(m.a.TakeSnapshot(m.ctx, pairlab.Guest, api.SnapshotRequest{}))
	list, err := m.b.Jobs(m.ctx)
	if !slices.ContainsFunc(list, func(j api.Job) bool { return j.ID == job.ID }) {
		m.t.Errorf("the partner's job %s isn't in %+v: %v", job.ID, list, err)
	}
}

// imports stalls an import on host a, during which host b must leave the VM alone.
func (m mixed) imports() {
	image := diskImage()
	check(m.t, errorOf(m.a.CreateText(m.ctx,
		[]byte(`{"name": "web", "memory_mib": 128, "disks": [{"name": "root", "size_bytes": 1048576}]}`))))
	awaitOnBoth(m.ctx, m.t, m.Pair, "web", "off")
	in, out := io.Pipe()
	defer context.AfterFunc(m.ctx, func() { in.Close() })()
	ended := make(chan error, 1)
	go func() { ended <- errorOf(m.a.Import(m.ctx, "web", "root", in, int64(len(image)), true)) }()
	check(m.t, errorOf(out.Write(image[:len(image)/2])))
	m.await("news of the import", func() (bool, any) {
		s, err := m.b.Status(m.ctx)
		return s.Partner != nil && slices.ContainsFunc(s.Partner.VMs, func(c api.Copy) bool { return c.DiskWork != nil }), err
	})
	if m.b.Start(m.ctx, "web") == nil {
		m.t.Error("the VM starts during its import")
	}
	check(m.t, errorOf(m.b.Jobs(m.ctx)), errorOf(out.Write(image[len(image)/2:])), out.Close(), <-ended)
	m.await("the imported image", func() (bool, any) {
		disk, _, err := m.b.ExportDisk(m.ctx, "web", "root")
		if err != nil {
			return false, err
		}
		defer disk.Close()
		got, err := io.ReadAll(disk)
		return bytes.Equal(got, image), err
	})
}

func (m mixed) users() {
	anna, err := m.b.AddUser(m.ctx, api.User{Name: "anna", Role: api.RoleViewer})
	onPartner := as(m.t, m.Pair, "a", anna)
	check(m.t, err, errorOf(onPartner.Host(m.ctx)), m.b.RemoveUser(m.ctx, "anna"))
	if _, err := onPartner.Host(m.ctx); refusalReason(err) != api.ReasonUnauthorized {
		m.t.Errorf("a removed user on the partner: %v", err)
	}
}

// longLists makes more events and audit entries than the 30 KiB that one call of 0.2.0 holds.
func (m mixed) longLists() {
	const count, prefix = 200, "one-of-many-visitors-"
	for i := range count {
		u := api.User{Name: fmt.Sprint(prefix, i), Role: api.RoleViewer}
		check(m.t, errorOf(m.a.AddUser(m.ctx, u)), m.a.RemoveUser(m.ctx, u.Name))
	}
	m.await("all of the partner's events", func() (bool, any) {
		var list []api.Event
		answer, err := m.b.Send(m.ctx, "GET", "/v1/events?pair=true")
		check(m.t, err)
		check(m.t, json.NewDecoder(answer.Body).Decode(&list), answer.Body.Close())
		list = slices.DeleteFunc(list, func(e api.Event) bool {
			return e.Host != "a" || e.Reason != api.ReasonUserAdded || !strings.Contains(e.What, prefix)
		})
		return len(list) == count, len(list)
	})
	m.await("all of the partner's audit log", func() (bool, any) {
		log, err := m.b.Audit(m.ctx, api.AuditQuery{})
		check(m.t, err)
		list := slices.DeleteFunc(log.Entries, func(e api.AuditEntry) bool { return !strings.Contains(e.Request, prefix) })
		return len(list) == count, fmt.Sprint(len(list), log.Missing)
	})
}

func (m mixed) actions() {
	check(m.t, errorOf(m.b.Unprotect(m.ctx, pairlab.Guest)))
	until(m.ctx, m.t, m.Pair, "a", "no secondary", func(vm api.VM) bool { return !vm.Protected })
	check(m.t, errorOf(m.b.Protect(m.ctx, pairlab.Guest)))
	m.protectedOn("a")
	check(m.t, m.b.Shutdown(m.ctx, pairlab.Guest))
	until(m.ctx, m.t, m.Pair, "a", "the power button", func(vm api.VM) bool { return vm.PowerButton != nil })
	check(m.t, m.b.Stop(m.ctx, pairlab.Guest))
	awaitOnBoth(m.ctx, m.t, m.Pair, pairlab.Guest, "off")
	serves(m.ctx, m.t, m.Pair, "in-the-backup")
	m.protectedOn("a")
}

func (m mixed) host() {
	change := json.RawMessage(`{"ntp": ["192.0.2.1"]}`)
	check(m.t, errorOf(m.b.ChangeSettings(m.ctx, change, api.SettingsChange{Host: "a", Alone: true})))
	for host, want := range map[string]bool{"a": true, "b": false} {
		if s, err := m.b.Settings(m.ctx, host); err != nil || bytes.Contains(s.Fields, []byte("192.0.2.1")) != want {
			m.t.Errorf("host %s has %s: %v", host, s.Fields, err)
		}
	}
	check(m.t, errorOf(m.b.ShutdownHost(m.ctx, "a", false)))
	m.awaitOff("a")
	m.comesBack(m.Pair, "b", "in-the-backup")
}
