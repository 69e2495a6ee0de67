package audit

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/recordfile"
	"github.com/duet-ft/duet/hvd/sumline"
)

// record is an entry as it is stored. A later record with the same ID replaces an earlier one.
type record struct {
	ID uint64 `json:"id"`
	api.AuditEntry

	line    []byte // as last stored; nil: it isn't in the ring
	unsaved bool   // Count has grown since line was stored
}

// ring holds the newest records that fit into half of its file. The Log's lock guards it.
type ring struct {
	file    *recordfile.File
	records []*record
	room    int // for more lines, in bytes
}

func openRing(path string, limit int, lock sync.Locker, log func(line string)) *ring {
	g, byID := &ring{room: limit / 2}, map[uint64]*record{}
	g.file = recordfile.Open(recordfile.Config{
		Path: path, Limit: limit, Lock: lock,
		Load: func(text []byte) {
			r := &record{}
			// A larger ID is corrupt, and later ones could wrap around to 0, which means unsaved.
			if json.Unmarshal(text, r) != nil || r.ID > math.MaxInt64 {
				return
			}
			if byID[r.ID] == nil {
				byID[r.ID] = r
			}
			byID[r.ID].AuditEntry = r.AuditEntry
			g.put(byID[r.ID])
		},
		Snapshot: func() (b []byte) {
			for _, r := range g.records {
				b = append(b, r.line...)
			}
			return b
		},
		Report: func(err error) {
			if err == nil {
				log("the audit log is kept in " + path + " again")
				return
			}
			log(fmt.Sprintf("the audit log is kept in memory only, until %s can be written: %v", path, err))
		},
	})
	return g
}

// put adds a record or updates it, and drops the oldest ones to make room.
func (g *ring) put(r *record) {
	r.AuditEntry = clean(r.AuditEntry)
	text, err := json.Marshal(r)
	if err != nil {
		return // a year beyond 9999
	}
	if r.line == nil {
		g.records = append(g.records, r)
	}
	g.room += len(r.line)
	r.line, r.unsaved = sumline.Append(nil, text), false
	for g.room -= len(r.line); g.room < 0; g.records = g.records[1:] {
		g.room += len(g.records[0].line)
		g.records[0].line, g.records[0] = nil, nil
	}
}

func (g *ring) save(r *record) {
	g.put(r)
	g.file.Append(r.line)
}

// saveCounts saves the records whose Count has grown, by one write.
func (g *ring) saveCounts() {
	var lines []byte
	for _, r := range slices.Clone(g.records) { // put may drop some
		if r.unsaved && r.line != nil {
			g.put(r)
			lines = append(lines, r.line...)
		}
	}
	if lines != nil {
		g.file.Append(lines)
	}
}

// clean bounds an entry, and makes its texts safe for a terminal.
func clean(e api.AuditEntry) api.AuditEntry {
	e.At = e.At.Round(0).UTC()
	for _, s := range []*string{&e.Host, &e.User, &e.Via, &e.Address, &e.Request, &e.Action, &e.VM, &e.Outcome, (*string)(&e.Reason), &e.Error} {
		*s = api.OneLine((*s)[:min(len(*s), maxText)])
	}
	return e
}
