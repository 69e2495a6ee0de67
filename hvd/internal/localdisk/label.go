package localdisk

import (
	"io"
	"os"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
	"github.com/duet-ft/duet/hvd/internal/signature"
	"github.com/duet-ft/duet/hvd/internal/target"
)

// content returns api.LocalDisk.Holds and Mirror.
func content(d api.LocalDisk, flags int) (string, *api.MirrorLabel) {
	f, err := os.OpenFile(d.Device, os.O_RDONLY|flags, 0)
	if err != nil {
		return Unreadable, nil
	}
	defer f.Close()
	return contentOf(newDisk(f, d.Bytes), d.Bytes)
}

func contentOf(r io.ReaderAt, size int64) (string, *api.MirrorLabel) {
	holds, err := signature.Holds(r, size)
	if err != nil {
		holds = Unreadable // The header's other copy may still be readable.
	} else if holds != signature.Mirror {
		return holds, nil
	}
	h, err := ReadHeader(r)
	if err != nil {
		return holds, nil
	}
	return holds, new(Label(h))
}

// ReadHeader reads the copies of a mirror's header and record one by one, so that a bad sector
// costs only one.
func ReadHeader(r io.ReaderAt) (core.Stored, error) {
	b := make([]byte, core.StartSize)
	for at := 0; at < len(b); at += core.HeaderBlock {
		if _, err := r.ReadAt(b[at:][:core.HeaderBlock], int64(at)); err != nil {
			clear(b[at:][:core.HeaderBlock])
		}
	}
	return core.ParseHeader(b)
}

var states = [...]api.MirrorDiskState{core.Behind: api.DiskBehind, core.Paired: api.DiskPaired, core.Sole: api.DiskSole}

// Label describes a mirror's header for people.
func Label(h core.Stored) api.MirrorLabel {
	l := api.MirrorLabel{
		Volume: h.Volume.String(), Bytes: max(h.Size-target.Reserved, 0), State: states[h.State],
		Partial: h.Partial, Stale: h.Stale, Conflict: h.Conflict, Replaced: h.Retired,
	}
	if h.Stale {
		l.State = api.DiskBehind
	}
	// JSON has no later year, and one such disk would make the whole list fail.
	if at := time.UnixMilli(h.At).UTC(); h.At > 0 && at.Year() <= 9999 {
		l.LastWrite = at
	}
	return l
}
