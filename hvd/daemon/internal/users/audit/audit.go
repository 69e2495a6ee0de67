// Package audit is a host's audit log: who made which request, and with what outcome.
//
// # Place
//
// hvd/daemon/server writes it. Package users opens it, and merges it with the partner's.
//
// # Files
//
//	requests.log  what authenticated callers were allowed to ask for
//	denied.log    denied requests and failed logins
//
// There are two so that no unauthenticated caller can displace an entry of the first. Both are
// recordfiles whose records are an api.AuditEntry with an "id", as JSON. A request is saved as
// "started" before its work begins, and again with its outcome.
//
// # Repeats
//
// Within an hour, repeats of a request raise the Count of its entry, which is saved only every
// five minutes. Denied requests get a limited number of entries an hour, and the rest is counted.
package audit

import (
	"cmp"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/login"
)

const (
	// The limits of the files, in bytes. Half of each holds about 5,000 and 1,200 entries.
	maxRequests, maxDenied = 2 << 20, 512 << 10
	// maxText bounds each text of an entry, in bytes. Escaped, all of them still fit into a record.
	maxText = 200

	window    = time.Hour
	saveEvery = 5 * time.Minute
	// brief is how soon a repeat must end in order to be counted. A longer one gets an entry.
	brief = time.Second
	// maxRepeats bounds how many different requests are remembered in a window.
	maxRepeats = 1024
	// How many entries denied requests get in a window: from one network, and from all.
	deniedEach, deniedAll = 10, 100
)

// Kind determines when a request may be counted as a repeat of an earlier one.
type Kind int

const (
	// Unique is for a request with a body, which its entry doesn't show. It is never a repeat.
	Unique Kind = iota
	// Change is a repeat if no other change came in between.
	Change
	// Read is a repeat whatever came in between.
	Read
)

// Log is the audit log. Its methods may be called concurrently, and never wait for a disk.
type Log struct {
	log func(line string)

	mu               sync.Mutex
	requests, denied *ring
	lastID           uint64
	saver            *time.Timer // nil: all counts are saved

	begun      time.Time // when the current window began; the fields below belong to it
	repeats    map[key]*record
	lastChange *record
	denials    map[key]*record
	deniedFrom map[netip.Prefix]int
}

// key is what repeats of a request have in common.
type key struct {
	user, via, request, action string
	from                       netip.Prefix
	status                     int
}

func keyOf(e api.AuditEntry) key {
	from, _ := netip.ParseAddr(e.Address)
	return key{e.User, e.Via, e.Request, e.Action, login.Network(from), e.Status}
}

// Open continues the log in dir. log gets a line for each entry, so that it reaches a syslog server
// too, and one when a file can't be written.
func Open(dir string, log func(line string)) *Log {
	_ = os.Mkdir(dir, 0o700) // a failure is reported by the first write
	l := &Log{log: log}
	l.requests = openRing(filepath.Join(dir, "requests.log"), maxRequests, &l.mu, log)
	l.denied = openRing(filepath.Join(dir, "denied.log"), maxDenied, &l.mu, log)
	for _, r := range slices.Concat(l.requests.records, l.denied.records) {
		l.lastID = max(l.lastID, r.ID)
	}
	return l
}

// Close saves the log. Later entries are kept in memory only.
func (l *Log) Close() {
	l.saveCounts()
	l.requests.file.Close()
	l.denied.file.Close()
}

// Begin records that a request has started. end replaces the entry by one with the outcome.
func (l *Log) Begin(e api.AuditEntry, kind Kind) (end func(api.AuditEntry)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.advance()
	e.Outcome = api.AuditStarted
	k, r, ended := keyOf(e), &record{AuditEntry: e}, false
	first := l.repeats[k]
	if kind == Unique || kind == Change && first != l.lastChange {
		first = nil
	}
	save := func() {
		l.save(l.requests, r)
		if kind != Read {
			l.lastChange = r
		}
	}
	stop := func() bool { return false }
	if first == nil {
		save()
	} else {
		stop = time.AfterFunc(brief, func() {
			l.mu.Lock()
			defer l.mu.Unlock()
			if !ended {
				save()
			}
		}).Stop
	}
	return func(e api.AuditEntry) {
		stop()
		l.mu.Lock()
		defer l.mu.Unlock()
		ended = true
		if r.ID == 0 && first.line != nil && first.Status == e.Status && first.Outcome == e.Outcome && first.Reason == e.Reason {
			l.count(first, e.At)
			return
		}
		r.AuditEntry = e
		if r.ID == 0 {
			save()
		} else {
			l.save(l.requests, r)
		}
		if kind != Unique && (len(l.repeats) < maxRepeats || l.repeats[k] != nil) {
			l.repeats[k] = r
		}
	}
}

// Deny records a denied request or a failed login.
func (l *Log) Deny(e api.AuditEntry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.advance()
	e.Outcome = api.AuditDenied
	k := keyOf(e)
	if l.denials[k] == nil && l.deniedFrom[k.from] >= deniedEach {
		e = api.AuditEntry{At: e.At, Address: e.Address, Outcome: e.Outcome, Action: "other requests"}
		k = keyOf(e)
	}
	if l.denials[k] == nil && len(l.denials) >= deniedAll {
		e = api.AuditEntry{At: e.At, Outcome: e.Outcome, Action: "other requests from any address"}
		k = keyOf(e)
	}
	if r := l.denials[k]; r != nil && r.line != nil {
		l.count(r, e.At)
		return
	}
	l.denials[k] = &record{AuditEntry: e}
	l.deniedFrom[k.from]++
	l.save(l.denied, l.denials[k])
}

// advance begins a new window when the present one is over.
func (l *Log) advance() {
	if l.repeats == nil || time.Since(l.begun) >= window {
		l.begun, l.repeats = time.Now(), map[key]*record{}
		l.denials, l.deniedFrom = map[key]*record{}, map[netip.Prefix]int{}
	}
}

func (l *Log) save(g *ring, r *record) {
	if r.ID == 0 {
		l.lastID++
		r.ID = l.lastID
	}
	g.save(r)
	l.log(fmt.Sprintf("audit: %s from %s: %s: %s", r.Caller(), cmp.Or(r.Address, "-"), cmp.Or(r.Action, r.Request), r.Outcome))
}

func (l *Log) count(r *record, at time.Time) {
	r.Count, r.Until, r.unsaved = max(r.Count, 1)+1, new(at.Round(0).UTC()), true
	if l.saver == nil {
		l.saver = time.AfterFunc(saveEvery, l.saveCounts)
	}
}

func (l *Log) saveCounts() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.saver != nil {
		l.saver.Stop()
		l.saver = nil
	}
	l.requests.saveCounts()
	l.denied.saveCounts()
}
