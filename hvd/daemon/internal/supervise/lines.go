package supervise

import (
	"bytes"
	"fmt"
	"sync"
	"time"
)

// maxLine is the length in bytes at which a line of output is truncated.
const maxLine = 4 << 10

// A process may write lineBurst lines at once, such as a stack trace, and then one per lineEvery.
// Further lines are dropped and counted, so that they don't flood the host's log.
const (
	lineBurst = 1000
	lineEvery = 100 * time.Millisecond
)

// lines is a Writer that passes on whole lines.
type lines struct {
	pass func(line string)

	mu   sync.Mutex
	part []byte // the incomplete current line
	over bool   // the line was too long and has been passed on
	last string // the last line that isn't empty

	free    time.Time // when the rate limit allows a full burst again
	dropped int
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := len(p)
	for len(p) > 0 {
		piece, rest, whole := bytes.Cut(p, []byte("\n"))
		p = rest
		if !l.over {
			l.part = append(l.part, piece[:min(len(piece), maxLine-len(l.part))]...)
			if whole || len(l.part) == maxLine {
				l.emit()
				l.over = !whole
			}
		} else if whole {
			l.over = false
		}
	}
	if l.dropped > 0 {
		time.Sleep(lineEvery) // a flood of output must not use up CPU time
	}
	return n, nil
}

// emit passes on the buffered line, if the rate limit allows.
func (l *lines) emit() {
	line := string(bytes.TrimRight(l.part, "\r "))
	l.part = l.part[:0]
	if line == "" {
		return
	}
	l.last = line
	now := time.Now()
	if l.free.Sub(now) >= lineBurst*lineEvery {
		l.dropped++
		return
	}
	if l.free.Before(now) {
		l.free = now
	}
	l.free = l.free.Add(lineEvery)
	if l.dropped > 0 {
		l.free = l.free.Add(lineEvery)
		l.pass(fmt.Sprintf("%d lines are dropped, since it writes too many", l.dropped))
		l.dropped = 0
	}
	l.pass(line)
}

// end flushes an incomplete line, and returns the last line that was written.
func (l *lines) end() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.emit()
	l.over = false
	return l.last
}
