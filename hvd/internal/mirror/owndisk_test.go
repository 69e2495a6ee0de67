package mirror

import (
	"bytes"
	"errors"
	"os"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/iscsi"
)

// TestLookBeforeForce asks about a forced start, and reads the disk that it would serve.
func TestLookBeforeForce(t *testing.T) {
	t.Parallel()
	p, a, b := startPair(t, 16*mib)
	s := a.login("a")
	old := p.write(s, mib, 5*mib)
	_, err := b.CanForce(p.ctx, false)
	p.wantError(err, "host a is up")
	b.stop()
	p.write(s, mib, 8192)
	a.kill()
	b.start()
	_, err = b.CanForce(p.ctx, false)
	p.must(err)
	if m := b.status(); m.Disks[0].State != api.DiskBehind {
		t.Errorf("the question has changed the disk: %+v", m.Disks[0])
	}

	d, err := b.OwnDisk(p.ctx)
	p.must(err)
	blocks, size := d.Capacity()
	got := make([]byte, len(old))
	if p.must(d.Read(p.ctx, mib/512, got)); !bytes.Equal(got, old) || blocks != 16*mib/512 || size != 512 {
		t.Errorf("%d blocks of %d bytes; they have the old data: %t", blocks, size, bytes.Equal(got, old))
	}
	p.wantError(d.Read(p.ctx, blocks-1, got[:1024]), "whole blocks")
	p.wantError(d.Read(p.ctx, 0, got[:100]), "whole blocks")
	b.bad.Store(int64(DataOffset+4096), true)
	if err := d.Read(p.ctx, 0, got); !errors.Is(err, iscsi.ErrMedium) {
		t.Errorf("a bad sector: %v", err)
	}

	b.kill()
	p.must(os.Remove(b.device))
	b.start()
	_, err = b.OwnDisk(p.ctx)
	p.wantError(err, "no disk")
	p.wantError(d.Read(p.ctx, 0, got), "no disk")
}
