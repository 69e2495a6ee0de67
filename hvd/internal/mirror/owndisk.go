package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/localdisk"
	"github.com/duet-ft/duet/hvd/internal/target"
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
	device    string
	blocks    uint64
	blockSize int
}

// OwnDisk returns this host's disk, or without one the latest that the host has used before.
func (c Client) OwnDisk(ctx context.Context) (*OwnDisk, error) { return c.OwnDevice(ctx, "") }

// OwnDevice is OwnDisk for a certain one of this host's disks of the volume.
func (c Client) OwnDevice(ctx context.Context, device string) (*OwnDisk, error) {
	a, err := c.call(ctx, call{Name: "own-disk", Device: device})
	if err != nil {
		return nil, err
	}
	return &OwnDisk{c, a.Disk.Device, uint64(a.Bytes) / uint64(a.BlockSize), a.BlockSize}, nil
}

func (p *process) findOwnDisk(device string, a *answer) error {
	return p.withOwnDisk(device, func(d localdisk.Disk, device string) error {
		h, err := localdisk.ReadHeader(d)
		a.Disk, a.Bytes, a.BlockSize = p.describe(h, device), h.Size-target.Reserved, int(h.BlockSize)
		return err
	})
}

// withOwnDisk calls use with the disk that Client.OwnDevice describes.
func (p *process) withOwnDisk(device string, use func(d localdisk.Disk, device string) error) error {
	d, used, release := p.hold()
	if d != nil && (device == "" || device == used) {
		defer release()
		return use(d, used)
	}
	release()
	p.attaching.Lock()
	defer p.attaching.Unlock()
	f := choose(p.otherDisks(), func(f found) bool { return device == "" || f.listed.Device == device })
	if f.Disk == nil {
		return fmt.Errorf("host %s: %w", p.self, errNoDisk)
	}
	defer f.Close()
	return use(f.Disk, f.listed.Device)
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
		a, err := d.client.read(ctx, call{Name: "read", Device: d.device, Off: int64(lba)*int64(d.blockSize) + int64(at), Len: int64(len(part))}, part)
		if a.Unreadable {
			return fmt.Errorf("%w: %w", iscsi.ErrMedium, err)
		}
		if err != nil {
			return err
		}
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
	var a answer
	data := make([]byte, min(max(c.Len, 0), maxOwnRead))
	if err := p.withOwnDisk(c.Device, func(d localdisk.Disk, device string) error {
		if _, err := d.ReadAt(data, DataOffset+c.Off); err != nil {
			a.Unreadable = true
			return fmt.Errorf("disk %s: %w", device, err)
		}
		return nil
	}); err != nil {
		a.Error, data = api.OneLine(err.Error()), nil
	}
	if json.NewEncoder(to).Encode(a) == nil {
		_, _ = to.Write(data) // the caller may have given up
	}
}
