package main

import (
	"io"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"golang.org/x/term"
)

// progress shows on standard error how far something is that takes long, from watch to end: on a terminal in one line that is drawn
// anew, and elsewhere in a line now and then. Its methods may be called concurrently.
type progress struct {
	notes    io.Writer
	terminal bool
	stop     chan struct{}
	stopped  sync.Once
	drawing  sync.WaitGroup

	mu    sync.Mutex
	gauge gauge
	drawn bool // there is a line on the terminal
}

// drawEvery is how often the line is drawn.
const drawEvery = 250 * time.Millisecond

// watch begins to show how far something is.
func (e env) watch(what string) *progress {
	p := &progress{notes: e.notes, terminal: terminal(e.notes), stop: make(chan struct{}), gauge: gauge{what: api.OneLine(what), begun: time.Now()}}
	p.drawing.Go(func() {
		tick := time.NewTicker(drawEvery)
		defer tick.Stop()
		for {
			select {
			case now := <-tick.C:
				p.draw(now)
			case <-p.stop:
				return
			}
		}
	})
	return p
}

func (p *progress) draw(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.terminal:
		// Erasing comes last (ECMA-48, EL): a line that was drawn over doesn't flicker.
		io.WriteString(p.notes, "\r"+fit(p.gauge.line(now), p.notes)+"\x1b[K")
		p.drawn = true
	case p.gauge.due(now):
		io.WriteString(p.notes, p.gauge.line(now)+"\n")
	}
}

// fit cuts a line to the width of a terminal: one that is broken can't be drawn over.
func fit(line string, terminal any) string {
	fd, ok := terminalFd(terminal)
	if !ok {
		return line
	}
	width, _, err := term.GetSize(fd)
	if letters := []rune(line); err == nil && width > 1 && len(letters) >= width {
		return string(letters[:width-1])
	}
	return line
}

// count says how many bytes are done of how many; 0: nobody knows.
func (p *progress) count(done, total int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if done < p.gauge.done { // the next phase has a rate of its own
		p.gauge.begun, p.gauge.before = time.Now(), done
	} else if p.gauge.done == 0 && done > 0 {
		p.gauge.before = done
	}
	p.gauge.done, p.gauge.total = done, max(total, 0)
}

// say changes what happens at this moment.
func (p *progress) say(doing string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.gauge.step(api.OneLine(doing), time.Now())
}

// last says what happens from now on, and for how long.
func (p *progress) last(doing string, span time.Duration) {
	p.say(doing)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.gauge.span = span
}

// aside has f print something that stays, on the same terminal.
func (p *progress) aside(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clear()
	f()
}

func (p *progress) clear() {
	if p.drawn {
		io.WriteString(p.notes, "\r\x1b[K")
		p.drawn = false
	}
}

// end takes the line away: what came out of it is the command's to say. It may be called again.
func (p *progress) end() {
	p.stopped.Do(func() { close(p.stop) })
	p.drawing.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clear()
}

// counter counts what is read, and shows it.
type counter struct {
	io.Reader
	n        int64
	size     int64 // of all, or -1
	progress *progress
	after    string // what happens once all is read
}

func (c *counter) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	c.n += int64(n)
	c.progress.count(c.n, c.size)
	if err == io.EOF && c.after != "" {
		c.progress.say(c.after)
	}
	return n, err
}
