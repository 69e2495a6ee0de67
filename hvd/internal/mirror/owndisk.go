package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
	"github.com/duet-ft/duet/hvd/iscsi"
)

// These bound the memory that reads of an OwnDisk take in the process.
const (
	maxOwnRead  = 4 << 20
	maxOwnReads = 2
)

var errNoDisk = errors.New("it has no disk of this volume")

// OwnDisk reads the volume as this host's disk has it, whatever the disk's state. It bypasses the
// protocol, so the data may be old, or change between reads. It is safe for concurrent use.
type OwnDisk struct {
	client    Client
	blocks    uint64
	blockSize int
}

// OwnDisk returns this host's disk, if it has one.
func (c Client) OwnDisk(ctx context.Context) (*OwnDisk, error) {
	m, err := c.Status(ctx)
	if err != nil {
		return nil, err
	}
	if own := m.Disks[0]; own.State == api.DiskMissing {
		return nil, fmt.Errorf("host %s: %w", own.Host, errNoDisk)
	}
	return &OwnDisk{c, uint64(m.Bytes) / uint64(m.BlockSize), m.BlockSize}, nil
}

// Capacity returns the volume's size.
func (d *OwnDisk) Capacity() (blocks uint64, blockSize int) { return d.blocks, d.blockSize }

// Read fills p with whole blocks, from block lba of the volume on. If the disk can't read them,
// the error wraps iscsi.ErrMedium.
func (d *OwnDisk) Read(ctx context.Context, lba uint64, p []byte) error {
	if len(p)%d.blockSize != 0 || lba > d.blocks || uint64(len(p)/d.blockSize) > d.blocks-lba {
		return fmt.Errorf("%d bytes at block %d aren't whole blocks of the volume", len(p), lba)
	}
	for at := 0; at < len(p); at += maxOwnRead {
		part := p[at:min(at+maxOwnRead, len(p))]
		a, err := d.client.call(ctx, call{Name: "read", Off: int64(lba)*int64(d.blockSize) + int64(at), Len: int64(len(part))})
		if a.Unreadable {
			return fmt.Errorf("%w: %w", iscsi.ErrMedium, err)
		}
		if err != nil {
			return err
		}
		copy(part, a.Data)
	}
	return nil
}

// serveRead answers a call of OwnDisk.Read.
func (p *process) serveRead(ctx context.Context, c call, to io.Writer) {
	select {
	case p.reads <- struct{}{}:
		defer func() { <-p.reads }()
	case <-ctx.Done():
		return
	}
	var d *disk
	p.do(func(*core.Node) {
		if d = p.disk.Load(); d != nil {
			d.jobs.Add(1) // so that it stays open
		}
	})
	a := answer{Error: fmt.Sprintf("host %s: %v", p.self, errNoDisk)}
	if d != nil {
		a = answer{Data: make([]byte, min(max(c.Len, 0), maxOwnRead))}
		if _, err := d.ReadAt(a.Data, DataOffset+c.Off); err != nil {
			a = answer{Error: api.OneLine(fmt.Sprintf("disk %s: %v", d.device, err)), Unreadable: true}
		}
		d.jobs.Done()
	}
	_ = json.NewEncoder(to).Encode(a) // the caller may have given up
}
