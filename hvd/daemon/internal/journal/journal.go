// Package journal stores a host's most recent events, in memory and in a file.
//
// # Place
//
// The daemon's parts add events through a Reporter, and the API lists them.
//
// # File
//
// The file is a recordfile of at most 1 MiB. Each record is an api.Event as JSON, in order of
// arrival. While the disk is full, read-only or stuck, events stay in memory.
package journal

import (
	"hash/maphash"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/recordfile"
)

const (
	// Capacity is how many events are kept; the oldest go first.
	Capacity = 1000

	// maxFile bounds the file, and maxHeld the records in memory, in bytes.
	maxFile = 1 << 20
	maxHeld = maxFile / 2
	// maxText bounds names and roles, in bytes.
	maxText = 64
	// These bound the number of an event's values, and their total size including names.
	maxValues     = 16
	maxValueBytes = 2 << 10
	// maxLate bounds how far back a late event is sorted. A larger gap means a clock step.
	maxLate = time.Hour
	// maxGone is how many dropped events are remembered: more than 64 VM processes can list.
	maxGone = 20_000
)

// Journal holds events in time order, except that events after a backward clock step go last. Its
// methods may be called concurrently, and never wait for a disk.
type Journal struct {
	file *recordfile.File // nil for a journal in memory

	mu    sync.Mutex
	held  []record
	size  int // of all records that are held, in bytes
	known map[identity]bool
	gone  [2]map[uint64]bool // hashes of dropped events, in two generations, the newer first
}

// record is an event and its encoded line in the file.
type record struct {
	e    api.Event
	line []byte
}

// identity is the key by which duplicate events are recognized.
type identity struct {
	at             int64 // Unix time, ns
	host, vm, what string
}

func identify(e api.Event) identity { return identity{e.At.UnixNano(), e.Host, e.VM, e.What} }

// Memory makes a journal without a file.
func Memory() *Journal { return &Journal{known: map[identity]bool{}} }

// Open returns a journal backed by the file at path, creating it if needed. report is called once
// when the file fails, and with nil when it recovers. It must not call the journal.
func Open(path string, report func(error)) *Journal {
	j := Memory()
	j.file = recordfile.Open(recordfile.Config{
		Path: path, Limit: maxFile, Lock: &j.mu, Report: report, Snapshot: j.snapshot,
		Load: func(text []byte) {
			if e, ok := decode(text); ok {
				j.insert(e)
			}
		},
	})
	j.mu.Lock()
	defer j.mu.Unlock()
	j.file.Append(nil) // so that a disk that fails is reported now
	return j
}

// clean bounds an event's fields and normalizes its time, so that it equals its stored form. It
// returns false for a time that JSON can't hold, which an untrusted VM process may send.
func clean(e api.Event) (api.Event, bool) {
	e.At = e.At.Round(0).UTC()
	e.What, e.Cause = api.OneLine(e.What), api.OneLine(e.Cause)
	e.Text, e.Importance, e.Meaning, e.Cure = "", "", "", "" // these are rendered on demand
	for _, s := range []*string{&e.Host, &e.VM, &e.Kind, &e.From, &e.Role, &e.User, &e.Address} {
		*s = api.OneLine((*s)[:min(len(*s), maxText)])
	}
	for _, r := range []*api.Reason{&e.Reason, &e.CauseReason} {
		*r = api.Reason(api.OneLine(string((*r)[:min(len(*r), maxText)])))
	}
	e.Values = cleanValues(e.Values)
	if d := e.Divergence; d != nil {
		e.Divergence = &api.Divergence{
			Kind: api.OneLine(d.Kind), Position: d.Position, Detail: api.OneLine(d.Detail),
			Exit: d.Exit, Here: api.OneLine(d.Here), There: api.OneLine(d.There),
		}
	}
	y := e.At.Year()
	return e, y >= 1970 && y <= 9999
}

// cleanValues bounds an event's values, and makes each one line, except for a console's lines.
func cleanValues(v api.Values) api.Values {
	if v.IsZero() {
		return v // the event comes from an older release
	}
	var pairs []any
	room := maxValueBytes
	for name, value := range v.All() {
		if len(pairs) == 2*maxValues {
			break
		}
		if len(name) > min(maxText, room) || name != api.OneLine(name) {
			continue
		}
		room -= len(name)
		tidy := api.OneLine
		if name == "lines" {
			tidy = func(s string) string { return strings.Join(api.ConsoleLines(s), "\n") }
		}
		value = tidy(value)
		value = tidy(value[:min(len(value), room)])
		room -= len(value)
		pairs = append(pairs, name, value)
	}
	return api.ValuesOf(pairs...)
}

// insert adds a cleaned event in time order and returns its record, or nil for a duplicate.
func (j *Journal) insert(e api.Event) []byte {
	id, line := identify(e), encode(e)
	if j.known[id] || line == nil {
		return nil
	}
	if h := maphash.Comparable(seed, id); j.gone[0][h] || j.gone[1][h] { // resent by a VM process
		j.remember(id)
		return nil
	}
	for len(j.held) >= Capacity || j.size+len(line) > maxHeld {
		j.remember(identify(j.held[0].e))
		delete(j.known, identify(j.held[0].e))
		j.size -= len(j.held[0].line)
		j.held[0] = record{}
		j.held = j.held[1:] // reslicing is much cheaper than shifting the others
	}
	j.known[id] = true
	j.size += len(line)
	at := len(j.held)
	for at > 0 && goesBefore(e, j.held[at-1].e) {
		at--
	}
	j.held = slices.Insert(j.held, at, record{e, line})
	return line
}

// goesBefore reports whether the new event e sorts before the stored event there.
func goesBefore(e, there api.Event) bool {
	return there.At.After(e.At) && there.At.Sub(e.At) <= maxLate
}

var seed = maphash.MakeSeed()

// remember records a dropped event, so that it isn't added again.
func (j *Journal) remember(id identity) {
	if j.gone[0] == nil || len(j.gone[0]) >= maxGone {
		j.gone = [2]map[uint64]bool{{}, j.gone[0]}
	}
	j.gone[0][maphash.Comparable(seed, id)] = true
}

// Add adds events, skipping duplicates.
func (j *Journal) Add(list ...api.Event) {
	j.mu.Lock()
	defer j.mu.Unlock()
	var fresh []byte
	for _, e := range list {
		if e, ok := clean(e); ok {
			fresh = append(fresh, j.insert(e)...)
		}
	}
	if j.file != nil && len(fresh) > 0 {
		j.file.Append(fresh)
	}
}

// List returns the events, oldest first.
func (j *Journal) List() []api.Event {
	j.mu.Lock()
	defer j.mu.Unlock()
	list := make([]api.Event, len(j.held))
	for i, r := range j.held {
		list[i] = r.e
	}
	return list
}

// Close flushes the file and stops its writer. It waits only briefly for a stuck disk.
func (j *Journal) Close() {
	if j.file != nil {
		j.file.Close()
	}
}

func (j *Journal) snapshot() (b []byte) {
	for _, r := range j.held {
		b = append(b, r.line...)
	}
	return b
}
