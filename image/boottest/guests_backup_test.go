package boottest

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
	"github.com/duet-ft/duet/image/workload"
)

// TestGuestBackedUp has PostgreSQL commit while its protected guest is frozen by either agent, is
// backed up, and gets a larger disk. The last backup follows a failover in the middle of a freeze.
// It is restored, and has all commits from before.
func TestGuestBackedUp(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 35})
	p := startPair(t, pairlab.Config{Images: databases(t), FreeMiB: 2 * workload.DatabasesMiB})
	folder := backup.Folder(t.TempDir())
	p.logInAlone(t, func() {
		p.startPostgres(t)
		p.hearsAgent(t)
	})
	db := p.startCommits(t)
	p.protected(t)
	p.growDisk(t)
	db.await(t, p)
	epoch := func() uint64 {
		vm, err := p.look(p.protected(t))
		p.must(t, err)
		return vm.Epoch
	}
	seeded := epoch()
	full := p.backUp(t, folder)
	parent := full
	if epoch() != seeded { // a secondary tracks changes only from its state transfer on
		t.Log("the pair lost its secondary during the full backup; taking one that the new secondary knows")
		parent = p.backUp(t, folder)
	}
	p.answers(t, "journalctl -t qemu-ga | grep -o 'guest-fsfreeze called'", "guest-fsfreeze called\r")
	p.failOverWhileFrozen(t)
	db.await(t, p)

	p.answers(t, "systemctl stop slow-agent") // so that Duet's agent freezes
	var before [len(db.done)]int64
	for n := range before {
		before[n] = db.done[n].Load()
	}
	if m := p.backUp(t, folder); m.Parent() != parent.ID || m.ReadBytes > full.ReadBytes/4 {
		t.Errorf("after a failover, %d bytes of %d are read for a backup on %q", m.ReadBytes, full.ReadBytes, m.Parent())
	}
	db.await(t, p)
	db.stop()
	p.lookAtDivergences(t)

	p.restore(t, folder)
	restored := p.dialPostgres(t)
	defer restored.Close()
	for n, least := range before {
		got, err := restored.ask("Q", fmt.Sprintf("SELECT abalance FROM pgbench_accounts WHERE aid = %d\x00", n+1))
		if commits, _ := strconv.ParseInt(got, 10, 64); err != nil || commits < least || commits > db.done[n].Load() {
			t.Errorf("client %d had %d commits before the backup, and has %q: %v", n, least, got, err)
		}
	}
	t.Logf("restored with all of the clients' %v commits", before)
	p.must(t, p.pair.PressButton(p.ctx))
	p.must(t, p.pair.Fsck(p.ctx))
}

// TestGuestShutDownByAgent has qemu-guest-agent power off a guest that ignores its power button.
func TestGuestShutDownByAgent(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 8})
	p := startPair(t, pairlab.Config{Images: databases(t)})
	p.must(t, p.pair.Alone(p.ctx))
	p.logIn(t)
	p.hearsAgent(t)
	p.answers(t, "systemd-run systemd-inhibit --what=handle-power-key sleep infinity; until systemd-inhibit | grep -q power-key; do sleep 1; done")
	p.must(t, p.pair.PressButton(p.ctx))
	p.must(t, p.pair.Fsck(p.ctx))
}

func (p *trial) must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (p *trial) hearsAgent(t *testing.T) {
	t.Helper()
	p.answers(t, "cat /sys/class/virtio-ports/*/name; echo consoles=$(grep -c hvc /proc/consoles)", "org.qemu.guest_agent.0", "consoles=0")
	p.until(t, "qemu-guest-agent to report the guest's address", func() (bool, string) {
		vm, err := p.look(p.primary)
		has := vm.GuestAddresses != nil && slices.Contains(*vm.GuestAddresses, p.pair.GuestIP())
		return vm.GuestAgent == "qemu-guest-agent" && has, fmt.Sprint(vm.GuestAgent, vm.GuestAddresses, err)
	})
}

func (p *trial) growDisk(t *testing.T) {
	t.Helper()
	const size = (workload.DatabasesMiB + 64) << 20
	_, err := p.pair.API(p.primary).GrowDisk(p.ctx, pairlab.Guest, "root", size)
	p.must(t, err)
	p.answers(t, fmt.Sprintf("until [ $(blockdev --getsize64 /dev/vda) = %d ]; do sleep 1; done; resize2fs /dev/vda; echo status=$?", size), "status=0")
}

// backUp wants a backup of a guest that was frozen.
func (p *trial) backUp(t *testing.T, to backup.Destination) *backup.Manifest {
	t.Helper()
	m, err := backup.Write(p.ctx, to, pairlab.Guest, func(ctx context.Context, mark string) (stream.Source, error) {
		return p.pair.API(p.primary).ReadVM(ctx, pairlab.Guest, mark, api.DefaultRate)
	}, backup.Options{})
	p.must(t, err)
	if t.Logf("%+v; %d bytes read", m.API(), m.ReadBytes); m.Consistency != stream.Frozen {
		t.Errorf("the guest wasn't frozen: %s", m.Note)
	}
	return m
}

// failOverWhileFrozen kills the primary while the agent's hook delays a freeze. So the guest
// freezes on the other host, which has to thaw it.
func (p *trial) failOverWhileFrozen(t *testing.T) {
	t.Helper()
	p.answers(t, `systemctl stop qemu-guest-agent; printf '#!/bin/sh\necho HOOK-$1 >/dev/console; [ $1 = thaw ] || sleep 10\n' >/hook; chmod +x /hook; `+
		`systemd-run -u slow-agent /usr/sbin/qemu-ga -F/hook; until ls -l /proc/$(pidof qemu-ga)/fd | grep -q vport; do sleep 1; done`)
	console := func(host, text string) {
		p.until(t, text+" on the console", func() (bool, string) {
			shown, err := p.pair.API(host).Console(p.ctx, pairlab.Guest)
			return strings.Contains(string(shown), text), fmt.Sprint(err)
		})
	}
	victim, ended := p.protected(t), make(chan error, 1)
	go func() {
		from, err := p.pair.API(victim).ReadVM(p.ctx, pairlab.Guest, "", api.DefaultRate)
		for err == nil {
			_, err = from.Next(p.ctx)
		}
		ended <- err
	}()
	console(victim, "HOOK-freeze")
	p.noteDivergences()
	p.must(t, p.pair.Host(victim).KillLargest(p.ctx))
	p.primary = p.pair.Peer(victim)
	console(p.primary, "HOOK-thaw")
	if err := <-ended; err == io.EOF {
		t.Error("the backup has outlived its host's VM process")
	}
	p.must(t, p.pair.Alone(p.ctx)) // a state transfer would take minutes
}

// restore replaces the guest by its newest backup, and boots that.
func (p *trial) restore(t *testing.T, folder backup.Destination) {
	t.Helper()
	host := p.pair.API(p.primary)
	p.must(t, host.Stop(p.ctx, pairlab.Guest))
	p.until(t, "the VM to be off", func() (bool, string) {
		vm, err := p.look(p.primary)
		return err == nil && vm.Owner == api.OwnerNobody, pairlab.Describe(vm, err)
	})
	from, err := backup.Open(p.ctx, folder, pairlab.Guest, "", nil)
	p.must(t, err)
	defer from.Close()
	job, err := host.WriteVM(p.ctx, pairlab.Guest, true, from)
	p.must(t, err)
	t.Log(job.Text)
	p.must(t, p.pair.StartGuest(p.ctx, p.primary))
	p.logIn(t)
	p.answers(t, "pg_ctlcluster 15 main start; until pg_isready; do sleep 1; done", "accepting connections")
}
