// Package journal keeps what happened on a host: the last events, in memory and in a file.
//
// # Place
//
// hvd/daemon and its packages add events by a Reporter, and the API lists them. It imports hvd/api and its eventtext, hvd/sumline and hvd/writebehind.
//
// # File
//
// Records of hvd/sumline, each an api.Event as JSON of at most 32 KiB, in the order in which the events became known. What is
// damaged is skipped. The file is replaced as a whole (a new file that is synced and then renamed) when the journal opens,
// before it would grow beyond 1 MiB, and after any error, so that a record never follows a torn one.
//
// # When it is on the disk
//
// A goroutine of the journal's own writes and syncs what Add takes, one batch after the other: Add never waits for a
// disk, and what was added is on it as soon as the one before it is. A disk that is full, read-only or stuck costs the
// file only: the events stay in memory, up to Capacity, and the file is written anew with the next event, and each
// RetryEvery, until that succeeds.
//
//	       wake              stale or large               ok
//	idle --------> writing ------------------> replacing -----> idle
//	                 |  error                      |  error
//	                 +------> stale, told once <---+    waits for the next event, or RetryEvery
package journal

import (
	"bytes"
	"hash/maphash"
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/writebehind"
)

const (
	// Capacity is how many events are kept; the oldest go first.
	Capacity = 1000
	// RetryEvery is how often a file that couldn't be written is tried again without a new event.
	RetryEvery = writebehind.RetryEvery

	// maxFile is the size that the file never exceeds; maxHeld is that of the records that are kept.
	maxFile = 1 << 20
	maxHeld = maxFile / 2
	// maxText bounds names and roles, in bytes.
	maxText = 64
	// maxValues bounds the number of an event's values, and maxValueBytes their size with their names.
	maxValues     = 16
	maxValueBytes = 2 << 10
	// maxLate is how much later than another one an event may arrive, and still go before it. More than that means that the clock was set back.
	maxLate = time.Hour
	// maxGone is how many dropped events are known again at least: more than the processes of 64 VMs list.
	maxGone = 20_000
)

// Journal holds events in the order of their times; those from after the clock was set back come behind all others.
// Its methods may be called concurrently, and never wait for a disk.
type Journal struct {
	writer *writebehind.Writer // nil: there is no file

	mu      sync.Mutex
	held    []record
	size    int // of all records that are held, in bytes
	known   map[identity]bool
	gone    [2]map[uint64]bool // hashes of the identities of dropped events: the newer ones, and the older ones
	pending []byte             // records that aren't in the file
	stale   bool               // the file must be replaced
	next    time.Time          // when to write
}

// record is an event with what the file has of it.
type record struct {
	e    api.Event
	line []byte
}

// identity tells an event that has been merged already from a new one.
type identity struct {
	at             int64 // Unix time, ns
	host, vm, what string
}

func identify(e api.Event) identity { return identity{e.At.UnixNano(), e.Host, e.VM, e.What} }

// Memory makes a journal without a file.
func Memory() *Journal { return &Journal{known: map[identity]bool{}} }

// Open makes a journal that continues the file at path, which is made if it is missing. report is told why the file
// can't be read or written, once until it can again, which it is told by nil; it must not call the journal.
func Open(path string, report func(error)) *Journal {
	list, err := load(path)
	if err != nil {
		report(err) // and what can't be read is written anew
	}
	return begin(file(path), list, report)
}

// begin makes a journal with some events and a place to keep them.
func begin(s store, list []api.Event, report func(error)) *Journal {
	j := Memory()
	for _, e := range list {
		j.insert(e)
	}
	j.stale = true
	j.writer = writebehind.Start(writebehind.Work{Due: j.due, Write: j.keep(s), Report: report})
	return j
}

// clean makes an event as it is kept: bounded, and its time without a monotonic part, like one that was in the file.
// It fails for a time that JSON can't hold; a VM's process may make up any.
func clean(e api.Event) (api.Event, bool) {
	e.At = e.At.Round(0).UTC()
	e.What, e.Cause = api.OneLine(e.What), api.OneLine(e.Cause)
	e.Text, e.Importance, e.Meaning, e.Cure = "", "", "", "" // made anew for whoever asks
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

// cleanValues bounds an event's values, and makes each one line.
func cleanValues(v api.Values) api.Values {
	if v.IsZero() {
		return v // the event is of an older release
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
		value = api.OneLine(value)
		value = api.OneLine(value[:min(len(value), room)])
		room -= len(value)
		pairs = append(pairs, name, value)
	}
	return api.ValuesOf(pairs...)
}

// insert puts a clean event in its place, and returns its record; nil if it isn't new.
func (j *Journal) insert(e api.Event) []byte {
	id, line := identify(e), encode(e)
	if j.known[id] || line == nil {
		return nil
	}
	if h := maphash.Comparable(seed, id); j.gone[0][h] || j.gone[1][h] { // a VM's process lists it again and again
		j.remember(id)
		return nil
	}
	for len(j.held) >= Capacity || j.size+len(line) > maxHeld {
		j.remember(identify(j.held[0].e))
		delete(j.known, identify(j.held[0].e))
		j.size -= len(j.held[0].line)
		j.held[0] = record{}
		j.held = j.held[1:] // to move all others up would cost more than the rest of an event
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

// goesBefore says that an event that arrives belongs before one that is there.
func goesBefore(e, there api.Event) bool {
	return there.At.After(e.At) && there.At.Sub(e.At) <= maxLate
}

var seed = maphash.MakeSeed()

// remember notes an event that was dropped.
func (j *Journal) remember(id identity) {
	if j.gone[0] == nil || len(j.gone[0]) >= maxGone {
		j.gone = [2]map[uint64]bool{{}, j.gone[0]}
	}
	j.gone[0][maphash.Comparable(seed, id)] = true
}

// Add adds events, but for those that it has already.
func (j *Journal) Add(list ...api.Event) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, e := range list {
		if e, ok := clean(e); ok && j.writer != nil && !j.stale {
			j.pending = append(j.pending, j.insert(e)...)
		} else if ok {
			j.insert(e)
		}
	}
	if len(j.pending) > maxHeld { // the disk is slow: what is held is all that counts
		j.pending, j.stale = nil, true
	}
	if j.writer != nil && (len(j.pending) > 0 || j.stale) {
		j.next = time.Time{}
		j.writer.Wake()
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

// Close has what was added written, and ends the writer. A disk that is stuck is left behind after a moment.
func (j *Journal) Close() {
	if j.writer != nil {
		j.writer.Close()
	}
}

// due says how long what isn't in the file may wait.
func (j *Journal) due() time.Duration {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.pending) == 0 && !j.stale {
		return writebehind.Never
	}
	return time.Until(j.next)
}

// take returns what isn't in the file yet, and whether that replaces the file; size is the file's.
func (j *Journal) take(size int) (b []byte, replace bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	b, j.pending = j.pending, nil
	if j.stale || size+len(b) > maxFile {
		var all bytes.Buffer
		for _, r := range j.held {
			all.Write(r.line)
		}
		j.stale = false
		return all.Bytes(), true
	}
	return b, false
}

// keep makes the function that writes to s what isn't there yet.
func (j *Journal) keep(s store) func() (wrote bool, err error) {
	size := 0 // of the file, in bytes
	return func() (bool, error) {
		b, replace := j.take(size)
		var err error
		switch {
		case replace:
			err = s.replace(b)
			size = len(b)
		case len(b) > 0:
			err = s.add(b)
			size += len(b)
		default:
			return false, nil
		}
		if err != nil {
			j.failed()
		}
		return true, err
	}
}

// failed has the file written anew: at once if there was an event meanwhile, else with the next event, or after RetryEvery.
func (j *Journal) failed() {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.pending) == 0 && !j.stale {
		j.next = time.Now().Add(RetryEvery)
	}
	j.stale, j.pending = true, nil
}
