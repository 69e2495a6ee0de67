package matrix

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/duet-ft/duet/image/pairlab"
)

const (
	// warmUp is how many failovers come before growth is looked for: caches and Go's heap take their size first.
	warmUp = 10
	// maxFiles and maxGrowth are how much more a host may use at the end than behind the warm-up: file descriptors that
	// come and go with connections, and memory in bytes, of which the kernel's caches take some.
	maxFiles, maxGrowth = 16, 32 << 20
)

// alternate are the ways in which the guest loses its primary, in turn; after each, both hosts are still up, and so what
// leaks stays.
var alternate = []Cell{
	single(processKilled, Primary, Moves, soon, ""),
	single(frozen(2*time.Second), Primary, Moves, soon, ""),
	single(suspended(2*time.Second), Primary, Moves, soon, ""),
}

// use is what a host's programs use.
type use struct {
	resident, available  uint64 // bytes: of the daemon, and left on the host
	daemonFiles          int
	openFiles            uint64
	goroutines           int
	vmResident           uint64
	vmFiles, vmGoroutine int
}

func (u use) String() string {
	return fmt.Sprintf("daemon %.1f MiB, %d files, %d goroutines; VM %.0f MiB, %d files, %d goroutines; host: %d files open, %.0f MiB left",
		mib(u.resident), u.daemonFiles, u.goroutines, mib(u.vmResident), u.vmFiles, u.vmGoroutine, u.openFiles, mib(u.available))
}

func mib(bytes uint64) float64 { return float64(bytes) / (1 << 20) }

func (t *Trial) use(ctx context.Context, host string) (u use, err error) {
	h, err := t.rig.API(host).Host(ctx)
	if err != nil {
		return u, err
	}
	vm, err := t.rig.VM(ctx, host)
	if err != nil {
		return u, err
	}
	if h.Usage == nil || vm.Usage == nil {
		return u, fmt.Errorf("host %s doesn't tell what it uses", host)
	}
	if t.rig.Native() { // these are the whole computer's
		h.AvailableBytes, h.OpenFiles = 0, 0
	}
	return use{
		resident: h.Usage.ResidentBytes, available: h.AvailableBytes, daemonFiles: h.Usage.Files, openFiles: h.OpenFiles,
		goroutines: h.Usage.Goroutines, vmResident: vm.Usage.ResidentBytes, vmFiles: vm.Usage.Files, vmGoroutine: vm.Usage.Goroutines,
	}, nil
}

// grew says what a host uses more of than it may, compared with what it used before in the same role.
func (u use) grew(before use) error {
	var errs []error
	over := func(what string, was, is, more uint64) {
		if is > was+more {
			errs = append(errs, fmt.Errorf("%s: %d, and %d behind the warm-up", what, is, was))
		}
	}
	over("the daemon's memory", before.resident, u.resident, maxGrowth)
	over("the VM process' memory", before.vmResident, u.vmResident, maxGrowth)
	over("the daemon's files", uint64(before.daemonFiles), uint64(u.daemonFiles), maxFiles)
	over("the VM process' files", uint64(before.vmFiles), uint64(u.vmFiles), maxFiles)
	over("the daemon's goroutines", uint64(before.goroutines), uint64(u.goroutines), maxFiles)
	over("the VM process' goroutines", uint64(before.vmGoroutine), uint64(u.vmGoroutine), maxFiles)
	over("the host's open files", before.openFiles, u.openFiles, maxFiles)
	over("memory that the host lacks", u.available, before.available, maxGrowth)
	return errors.Join(errs...)
}

// growth is what the hosts have used behind the warm-up, and last, by host and role.
type growth struct{ first, last map[string]use }

// note looks at what the hosts use now, and returns a line for each.
func (g *growth) note(ctx context.Context, t *Trial, primary string, warm bool) (lines string, err error) {
	if g.last = map[string]use{}; g.first == nil {
		g.first = map[string]use{}
	}
	for _, host := range pairlab.Names {
		role := host + " as secondary"
		if host == primary {
			role = host + " as primary"
		}
		u, err := t.use(ctx, host)
		// A daemon that is asking its VMs has a connection to each. That passes, and a leak doesn't.
		first, known := g.first[role]
		for try := 0; err == nil && known && try < samples && u.grew(first) != nil; try++ {
			if err = pairlab.Sleep(ctx, sampleEvery); err == nil {
				u, err = t.use(ctx, host)
			}
		}
		if err != nil {
			return "", err
		}
		g.last[role] = u
		lines += fmt.Sprintf("\n    %s: %v", role, u)
		if _, ok := g.first[role]; !ok && warm {
			g.first[role] = u
		}
	}
	return lines, nil
}

// How often, and how long apart, a use that has grown is measured again.
const samples, sampleEvery = 10, 150 * time.Millisecond

func (g *growth) err() error {
	var errs []error
	for role, u := range g.last {
		if err := u.grew(g.first[role]); err != nil {
			errs = append(errs, fmt.Errorf("host %s at the end: %w", role, err))
		}
	}
	return errors.Join(errs...)
}

// Soak has the guest change hosts that often, in one uptime, and fails if a host's programs use more and more.
func (t *Trial) Soak(ctx context.Context, failovers int) error {
	var used growth
	for n := range failovers {
		out, err := t.Run(ctx, alternate[n%len(alternate)])
		if errors.Is(err, ErrHeldUp) {
			t.log(fmt.Sprintf("failover %d: %v", n+1, err))
			continue
		}
		if err != nil {
			return fmt.Errorf("failover %d: %w", n+1, err)
		}
		lines, err := used.note(ctx, t, out.To, n >= min(warmUp, failovers/2))
		if err != nil {
			return err
		}
		t.log(fmt.Sprintf("failover %d: %v%s", n+1, out, lines))
	}
	return used.err()
}

// Reboot has the guest start anew by itself while it is protected, which cuts its clients off. It gets its protection back as it boots: the
// primary is lost behind that, and the guest must go on as it was then.
func (t *Trial) Reboot(ctx context.Context) error {
	if _, err := t.rig.WaitProtected(ctx); err != nil {
		return err
	}
	if _, err := t.rig.Reboot(ctx, t.info); err != nil {
		return err
	}
	if err := t.restarted(ctx); err != nil {
		return err
	}
	out, err := t.Run(ctx, alternate[0]) // which waits for the protection first
	t.log(fmt.Sprintf("rebooted while protected: %v", out))
	return err
}
