package cbw

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/iscsi"
)

const (
	// fanOut is into how many parts a failed read is cut. A drive may take seconds to fail, so
	// many reads that succeed are cheaper than the few more failures of a bisection.
	fanOut = 16
	// A sector is given up when it has failed retries more times, each after retryPause.
	retries, retryPause = 3, 2 * time.Second
	// probes is how many other places may fail until the whole volume counts as failing.
	probes = 3
)

// errSalvage means that a guest has waited for MaxWait for a piece with unreadable sectors.
var errSalvage = fmt.Errorf("a write of the guest has waited %v for unreadable sectors; try again, or stop the VM first", MaxWait)

// mayBeBadSector reports whether an error is one that targets give for a bad sector. They give
// the same ones when all their storage fails.
func mayBeBadSector(err error) bool {
	return errors.Is(err, iscsi.ErrMedium) || errors.Is(err, iscsi.ErrStorage)
}

// part is a range of a piece's buffer, with its offset on the disk.
type part struct {
	offset uint64
	buf    []byte
}

// salvage reads a piece that has failed with cause again, part by part. It leaves zeros in the
// sectors that stay unreadable, and returns them.
func (v *View) salvage(p *piece, cause error) (gaps []stream.Gap, err error) {
	p.salvaging.Store(true)
	bad, err := v.narrow(p.disk, part{p.from * stream.Cluster, p.buf}, cause)
	for try := 0; try < retries && len(bad) > 0 && err == nil; try++ {
		select {
		case <-time.After(retryPause):
		case <-v.ctx.Done():
		}
		bad, err = v.readParts(p.disk, bad)
	}
	for _, b := range bad {
		clear(b.buf)
		gaps = append(gaps, v.gap(p.disk, b))
	}
	return stream.JoinGaps(gaps), err
}

func (v *View) gap(disk int, b part) stream.Gap {
	return stream.Gap{Disk: v.cfg.Header.Disks[disk].Name, Offset: b.offset, Bytes: uint64(len(b.buf))}
}

// readParts returns the sectors of these parts that can't be read.
func (v *View) readParts(disk int, parts []part) (bad []part, _ error) {
	for _, b := range parts {
		if err := v.Err(); err != nil {
			return nil, err
		}
		found, err := v.narrow(disk, b, v.cfg.Disks[disk].Read(v.life, b.offset/sectorSize, b.buf))
		if err != nil {
			return nil, err
		}
		bad = append(bad, found...)
	}
	return bad, nil
}

// narrow returns the unreadable sectors of a part whose read has ended with cause.
func (v *View) narrow(disk int, b part, cause error) ([]part, error) {
	sector := sectorSize
	if d, ok := v.cfg.Disks[disk].(interface{ BlockSize() int }); ok {
		sector = d.BlockSize()
	}
	switch {
	case !mayBeBadSector(cause):
		return nil, cause
	case len(b.buf) > sector:
		step := max(len(b.buf)/fanOut/sector, 1) * sector
		var parts []part
		for at := 0; at < len(b.buf); at += step {
			parts = append(parts, part{b.offset + uint64(at), b.buf[at:min(at+step, len(b.buf))]})
		}
		return v.readParts(disk, parts)
	case !v.readsElsewhere(disk):
		return nil, cause
	case !v.cfg.SkipUnreadable:
		return nil, fmt.Errorf("%v: %w; a backup, snapshot or clone with --skip-unreadable has zeros in its place", v.gap(disk, b), cause)
	}
	return []part{b}, nil
}

// readsElsewhere reports whether the volume works. It picks places at random, since the target
// may answer from its cache for one that was read before.
func (v *View) readsElsewhere(disk int) bool {
	buf := make([]byte, sectorSize)
	for range probes {
		if v.cfg.Disks[disk].Read(v.life, rand.Uint64N(v.size(disk)/sectorSize), buf) == nil {
			return true
		}
	}
	return false
}

// await returns when a piece is read, or the view has failed. A write would wait for a slow volume
// in any case, but it must not wait long for sectors that only the view needs.
func (v *View) await(p *piece) {
	for {
		select {
		case <-p.done:
			return
		case <-v.ctx.Done():
			return
		case <-time.After(MaxWait):
		}
		if p.salvaging.Load() {
			v.mu.Lock()
			v.abort(errSalvage)
			v.mu.Unlock()
		}
	}
}
