package daemon

import (
	"bytes"
	"sync"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/volume"
)

// busy are two hosts, of which b zeroes VM db's new disk, in a write that ends when release is called.
func busy(t *testing.T) (a, b *host, c *api.Client, def volume.Definition, release func()) {
	t.Helper()
	a, b = both(t)
	v := a.format(t)
	secrets(t, v) // else there is nothing to zero
	def, err := define.Create(deadline(t), v, definition("db", 64))
	if err != nil {
		t.Fatal(err)
	}
	e, err := v.Disk(deadline(t), "db", "root")
	if err != nil {
		t.Fatal(err)
	}
	writes, thaw := make(chan struct{}), make(chan struct{})
	var first sync.Once
	b.fault = func(op volume.Op, lba uint64, _ int) volume.Fault {
		if op == volume.OpWrite && lba >= e.FirstLBA {
			first.Do(func() { close(writes); <-thaw })
		}
		return volume.Fault{}
	}
	release = sync.OnceFunc(func() { close(thaw) })
	b.start(t)
	t.Cleanup(release) // or host b couldn't end
	select {
	case <-writes:
	case <-time.After(20 * time.Second):
		t.Fatal("host b doesn't zero the disk")
	}
	a.start(t)
	c = a.client(t, "s3cret")
	ctx := deadline(t)
	a.eventually(t, "a sees what b does", func() bool {
		// Host a tries to zero the disk, too, so the list alone doesn't show that it is in session with b.
		s, unknown := c.Status(ctx)
		told := unknown == nil && s.Partner != nil && len(s.Partner.VMs) == 1 && s.Partner.VMs[0].DiskWork != nil
		list, err := c.Disks(ctx)
		return told && err == nil && len(list) == 1 && list[0].Doing == status.Zeroing
	})
	return a, b, c, def, release
}

// TestGivesWay has a user of host a give a disk an image that host b zeroes.
func TestGivesWay(t *testing.T) {
	_, b, c, def, release := busy(t)
	ctx := deadline(t)
	image := bytes.Repeat([]byte("image!!\x00"), int(def.Disks[0].SizeBytes/8))
	done := make(chan error, 1)
	go func() { done <- c.ImportDisk(ctx, "db", "root", bytes.NewReader(image), -1) }()
	b.eventually(t, "b gives way", func() bool { return b.count("VM db: host a changes its disks for a user") == 1 })
	release()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(export(t, c, "db", "root"), image) {
		t.Error("the disk doesn't hold the image")
	}
}

// TestRedefinesMeanwhile has a user of host a change a VM whose disk host b zeroes.
func TestRedefinesMeanwhile(t *testing.T) {
	_, b, c, _, release := busy(t)
	done := make(chan error, 1)
	go func() {
		_, err := c.Redefine(deadline(t), "db", []byte(`{"memory_mib": 96}`))
		done <- err
	}()
	b.eventually(t, "b gives way", func() bool { return len(done) == 1 || b.count("VM db: host a changes its disks for a user") == 1 })
	release()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
