package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/duet-ft/duet/hvd/internal/localdisk"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
)

const (
	// maxPeek bounds the range of a peek, and peekLimit its time. A bad sector takes 7 s.
	maxPeek   = 256 << 10
	peekLimit = 20 * time.Second
)

var errNoAnswer = errors.New("the partner doesn't answer")

// peek asks the partner's process for a range as its host's disks have it, whatever their state.
type peek struct {
	Number uint64
	core.Extent
	Which disks
}

// disks selects among a host's disks of the volume.
type disks uint8

const (
	allDisks     disks = iota
	attachedOnly       // the one that is in use
	othersOnly
)

// peeked is the answer.
type peeked struct {
	Number uint64
	Copies []diskCopy
}

// diskCopy is a range of one disk, with the header that the disk had after the read.
type diskCopy struct {
	From core.Stored
	Data []byte // nil if the disk can't read it
	host string
}

// hold returns this host's disk, which stays open until release, or nil.
func (p *process) hold() (d *disk, device string, release func()) {
	release = func() {}
	p.do(func(*core.Node) {
		if d = p.disk.Load(); d != nil {
			d.jobs.Add(1)
			device, release = d.device, d.jobs.Done
		}
	})
	return d, device, release
}

// lockAfterClose takes p.attaching. A dropped disk stays open until its slowest read has ended, and
// nothing can open it meanwhile. This waits for that, or its copy would seem not to exist.
func (p *process) lockAfterClose() {
	ctx, cancel := context.WithTimeout(context.Background(), peekLimit)
	defer cancel()
	settled := func(*core.Node) bool { return p.closing == 0 || p.disk.Load() != nil }
	for {
		expired := !p.await(ctx, settled)
		p.attaching.Lock()
		var still bool
		p.do(func(n *core.Node) { still = settled(n) })
		if still || expired {
			return
		}
		p.attaching.Unlock()
	}
}

// ownCopies reads a range from this host's disks. The one in use comes first.
func (p *process) ownCopies(e core.Extent, which disks) (list []diskCopy) {
	read := func(d localdisk.Disk) []diskCopy {
		data := make([]byte, e.Len)
		if _, err := d.ReadAt(data, core.StoreOffset+e.Off); err != nil {
			data = nil
		}
		if h, err := localdisk.ReadHeader(d); err == nil && e.Off+e.Len <= h.Size {
			return []diskCopy{{h, data, p.self}}
		}
		return nil
	}
	unlock := func() {}
	if which != attachedOnly {
		p.lockAfterClose()
		unlock = p.attaching.Unlock
		for _, f := range p.otherDisks() {
			list = append(list, read(f.Disk)...)
			f.Close()
		}
	}
	// Without the lock, a dropped disk that is being opened again would be in neither group. The
	// disk in use is read after the unlock, since one that hangs must remain replaceable.
	d, _, release := p.hold()
	defer release()
	unlock()
	if d != nil && which != othersOnly {
		list = append(read(d), list...)
	}
	return list
}

// partnerCopies is ownCopies on the other host.
func (p *process) partnerCopies(ctx context.Context, e core.Extent, which disks) ([]diskCopy, error) {
	request, answered := peek{Extent: e, Which: which}, make(chan []diskCopy, 1)
	var s *stream
	p.do(func(*core.Node) {
		if p.partnerReport().Modern {
			s = p.stream.Load()
			s.lastPeek++
			request.Number, s.peeks[s.lastPeek] = s.lastPeek, answered
		}
	})
	if s == nil {
		return nil, errNoAnswer
	}
	defer p.do(func(*core.Node) { delete(s.peeks, request.Number) })
	s.sendJSON(kindPeek, request)
	ctx, cancel := context.WithTimeout(ctx, peekLimit)
	defer cancel()
	if !p.await(ctx, func(*core.Node) bool { return len(answered) > 0 || p.stream.Load() != s }) || len(answered) == 0 {
		return nil, errNoAnswer
	}
	var list []diskCopy
	for _, c := range <-answered {
		c.host = p.partner
		if (c.Data == nil || int64(len(c.Data)) == e.Len) && c.From.Volume == p.Volume {
			list = append(list, c)
		}
	}
	return list, nil
}

// hearPeek answers a peek. The leader's own bound on requests limits their number. p.mu is held.
func (p *process) hearPeek(s *stream, b []byte) error {
	var request peek
	if err := json.Unmarshal(b, &request); err != nil {
		return err
	}
	if request.Off < 0 || request.Off > core.MaxSize || request.Len <= 0 || request.Len > maxPeek {
		return errors.New("malformed peek")
	}
	go func() {
		p.reads <- struct{}{}
		defer func() { <-p.reads }()
		s.sendJSON(kindPeeked, peeked{request.Number, p.ownCopies(request.Extent, request.Which)})
	}()
	return nil
}

func (s *stream) hearPeeked(b []byte) error {
	var answer peeked
	err := json.Unmarshal(b, &answer)
	if answered := s.peeks[answer.Number]; err == nil && answered != nil {
		delete(s.peeks, answer.Number)
		answered <- answer.Copies
	}
	return err
}
