package diskref

import (
	"errors"

	"github.com/duet-ft/duet/hvd/event"
)

// Ahead looks for references in a log while it arrives, long before it is executed, and keeps account of them.
type Ahead struct {
	Holder
	dec  *event.Decoder
	tail []byte // of the log, an entry that isn't whole
	at   uint64 // LSN behind the last entry that was looked at
	rest int    // bytes of a resync that are still to come; it has no references, and isn't kept
	next uint64 // LSN of the next batch
	lost bool   // the log can't be read; the replay says why
}

// NewAhead begins with a log that starts at base with LSN 0.
func NewAhead(base event.Base) *Ahead { return &Ahead{dec: event.NewDecoder(base)} }

// Held is the LSN up to which the log can be executed, whatever becomes of the primary.
func (a *Ahead) Held() uint64 { return a.Frontier(a.at) }

// Stuck says that only the primary can give what the next reference stands for.
func (a *Ahead) Stuck() bool { return a.lost || a.Holder.Stuck() }

// Scan looks for references in a batch of the log, which it may keep a part of. The error is an ErrTooMany.
func (a *Ahead) Scan(lsn uint64, batch []byte) error {
	if a.lost || lsn != a.next {
		a.lost = true
		return nil
	}
	a.next += uint64(len(batch))
	if a.rest > len(batch) {
		a.rest -= len(batch)
		return nil
	}
	if a.rest > 0 {
		a.at, batch, a.rest = lsn+uint64(a.rest), batch[a.rest:], 0
	}
	keep := len(a.tail) == 0 // whether what is left has to go into a.tail
	if !keep {
		a.tail = append(a.tail, batch...)
		batch = a.tail
	}
	for len(batch) > 0 {
		e, n, err := a.dec.Next(batch)
		if errors.Is(err, event.ErrPartial) {
			if size := a.dec.PartialResync(); size > 0 {
				a.rest, batch = size-len(batch), nil
			}
			break
		}
		if err == nil && e.Kind == event.DiskRef {
			var r Ref
			if r, err = Decode(e.Disk, e.ID, e.Data); err == nil {
				if err := a.Add(a.at, r); err != nil {
					return err
				}
			}
		}
		if err != nil {
			a.lost = true
			return nil
		}
		a.at += uint64(n)
		batch = batch[n:]
		keep = true
	}
	switch {
	case len(batch) == 0:
		a.tail = nil
	case keep: // else it is there, a part of an entry of many batches
		a.tail = append(a.tail[:0], batch...)
	}
	return nil
}

// Resolve makes a completion of a reference, the first that isn't executed; false: its data isn't here yet.
func (a *Ahead) Resolve(e event.Entry) (event.Entry, bool) {
	data, ok := a.Take()
	if !ok {
		return event.Entry{}, false
	}
	return event.Entry{Pos: e.Pos, Kind: event.DiskDone, Disk: e.Disk, ID: e.ID, Data: data}, true
}
