package nativetest

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/nocloud"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// isoOf is an image of 1 MiB that begins with a label.
func isoOf(label string) []byte {
	iso := make([]byte, 1<<20)
	copy(iso, label)
	copy(iso[16*2048:], "\x01CD001\x01")
	return iso
}

// cdRig is a pair whose model guest has a BIOS, and so a drive. It has no address, and never reads the drive:
// boottest's TestGuestChangesCD has a guest that does.
type cdRig struct {
	*pairlab.Pair
	t   *testing.T
	ctx context.Context
}

// awaitFreed waits until no former CD and no broken upload has space on the volume.
func (r cdRig) awaitFreed() {
	r.t.Helper()
	check(r.t, r.Wait(r.ctx, 100*time.Millisecond, "the former CD's space", func(ctx context.Context) (bool, string) {
		var c volume.Contents
		err := r.OnVolume(ctx, func(v *volume.Volume) (err error) { c, err = v.Contents(ctx); return err })
		return err == nil && len(c.Drafts) == 0, fmt.Sprint(err, c.Drafts)
	}))
}

func (r cdRig) primary() string {
	r.t.Helper()
	host, err := r.WaitProtected(r.ctx)
	check(r.t, err)
	return host
}

// backUp reads the guest's stream since a mark. It returns the new mark, and the CD's first bytes
// if the stream has them.
func (r cdRig) backUp(since string) (mark, label string) {
	r.t.Helper()
	from, err := r.API(r.primary()).ReadVM(r.ctx, pairlab.Guest, since, 0)
	check(r.t, err)
	defer from.Close()
	for {
		run, err := from.Next(r.ctx)
		if err == io.EOF {
			return from.Header().Mark, label
		}
		check(r.t, err)
		if run.Disk == 1 && run.Offset == 0 && run.Data != nil {
			label = string(bytes.TrimRight(run.Data[:16], "\x00"))
		}
	}
}

func TestCDChanges(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	for name, cpus := range map[string]int{"lockstep": 0, "checkpoints": 2} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, pair := startHosts(t, pairlab.Config{CPUs: cpus, FreeMiB: 16, HostConfig: patient, Define: func(d *volume.Definition) {
				d.Boot, d.CloudInit = volume.BootBIOS, &nocloud.Config{Hostname: "behind-the-drive"}
			}})
			cdRig{pair, t, ctx}.changeCDs()
		})
	}
}

func (r cdRig) changeCDs() {
	t, ctx, c := r.t, r.ctx, newComputer(r.ctx, r.t, r.Pair)
	check(t, awaitSession(ctx, r.Pair))
	c.logIn(r.Pair)
	insert := func(host, label string) {
		t.Helper()
		check(t, os.WriteFile(filepath.Join(c.dir, "new.iso"), isoOf(label), 0o600))
		c.prints("--host "+host+" vm cd "+pairlab.Guest+" new.iso", "has the CD in its drive, as disk cd\n")
		r.awaitFreed()
	}
	c.duet(0, "vm start "+pairlab.Guest)
	first := r.primary()
	insert(first, "first")
	broken := io.MultiReader(bytes.NewReader(isoOf("broken")[:512<<10]), iotest.ErrReader(io.ErrClosedPipe))
	if _, err := r.API(first).InsertCD(ctx, pairlab.Guest, broken, 1<<20); err == nil {
		t.Error("half an image is inserted")
	}
	check(t, r.Wait(ctx, 100*time.Millisecond, "the end of the broken upload", func(ctx context.Context) (bool, string) {
		jobs, err := r.API(first).Jobs(ctx)
		return len(jobs) == 2 && !slices.ContainsFunc(jobs, func(j api.Job) bool { return j.State == api.JobRunning }), fmt.Sprint(jobs, err)
	}))
	r.awaitFreed()
	mark, label := r.backUp("")
	if _, again := r.backUp(mark); label != "first" || again != "" {
		t.Errorf("a full backup has %q, and an incremental one %q", label, again)
	}
	insert(r.Peer(first), "second")
	insert(first, "third") // which gets the first one's place
	if _, label := r.backUp(mark); label != "third" {
		t.Errorf("the backup after a change has %q", label)
	}
	for _, host := range pairlab.Names {
		events, err := r.Divergences(ctx, host)
		if check(t, err); len(events) > 0 {
			t.Errorf("host %s: %v", host, events)
		}
	}

	// The host that returns has only ever seen a definition with a CD.
	check(t, r.Kill(first))
	_, err := r.WaitLive(ctx)
	check(t, err, r.Boot(first), r.WaitHost(ctx, first))
	insert(r.primary(), "fourth")
	c.prints("vm cd "+pairlab.Guest+" --eject", "is ejected")
	r.awaitFreed()
	vm, err := r.VM(ctx, r.primary())
	if check(t, err); vm.CD != "" || slices.ContainsFunc(*vm.Disks, func(d api.Disk) bool { return d.CD }) {
		t.Errorf("after the eject: %+v", *vm.Disks)
	}

	c.duet(0, "vm stop "+pairlab.Guest)
	awaitOnBoth(ctx, t, r.Pair, pairlab.Guest, "off")
	if out := c.duet(0, "vm cd "+pairlab.Guest+" new.iso"); !strings.Contains(out, "it starts from it") {
		t.Errorf("for a stopped VM: %s", out)
	}
	c.duet(0, "vm cd "+pairlab.Guest+" --eject")
	c.duet(0, "vm start "+pairlab.Guest)
	r.primary()
}

// cd changes that of a running VM.
func (a apiTour) cd() {
	const vm = "/v1/vms/firm"
	a.soon("a", "POST /v1/vms", `{"name": "firm", "memory_mib": 32, "boot": "bios", "disks": [{"name": "root", "size_bytes": 4194304}]}`)
	a.soon("a", "POST "+vm+"/start", "")
	a.soon("a", "PUT "+vm+"/cd", string(isoOf("tour")), "Content-Type", "application/octet-stream")
	a.soon("a", "DELETE "+vm+"/cd", "")
	a.soon("a", "POST "+vm+"/stop", "")
	a.soon("a", "DELETE "+vm, "")
}
