package main

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"
)

// quietFor is how long the story may stand still before a line says what it waits for.
const quietFor = 15 * time.Second

// progress prints lines with the time since the start, and adds up where it went.
type progress struct {
	out     io.Writer
	now     func() time.Time
	begin   time.Time
	verbose bool

	mu       sync.Mutex
	last     time.Time // of the last line
	chapters int
	stages   []stage
}

type stage struct {
	name  string
	begin time.Time
}

func newProgress(out io.Writer, now func() time.Time, verbose bool) *progress {
	return &progress{out: out, now: now, begin: now(), verbose: verbose}
}

func (p *progress) elapsed() time.Duration { return p.now().Sub(p.begin) }

// say prints a line; the second and later lines of an error are indented.
func (p *progress) say(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	text := strings.ReplaceAll(strings.TrimRight(fmt.Sprintf(format, args...), "\n"), "\n", "\n         ")
	fmt.Fprintf(p.out, "[%4.0f s] %s\n", p.elapsed().Seconds(), text)
	p.last = p.now()
}

// detail prints a line for engineers, if they asked for it.
func (p *progress) detail(format string, args ...any) {
	if p.verbose {
		p.say("  "+format, args...)
	}
}

// waiting says what the demo waits for and how far that is, unless it has just said something else.
func (p *progress) waiting(w wait) {
	p.mu.Lock()
	quiet := p.now().Sub(p.last) >= quietFor
	p.mu.Unlock()
	if quiet || p.verbose {
		p.say("... waiting for %s: %s", w.what, w.howFar())
	}
}

// chapter prints a numbered heading.
func (p *progress) chapter(title string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.chapters++
	fmt.Fprintf(p.out, "\n%d. %s\n", p.chapters, title)
	p.last = p.now()
}

// print prints text as it is.
func (p *progress) print(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, _ = io.WriteString(p.out, text) // to a terminal that is gone there is nothing to say
}

// stage begins a stage, for the sum of times.
func (p *progress) stage(name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stages = append(p.stages, stage{name, p.now()})
}

// spent says how long each stage took, the present one until now.
func (p *progress) spent() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.stages) == 0 {
		return ""
	}
	var parts []string
	for i, s := range p.stages {
		end := p.now()
		if i+1 < len(p.stages) {
			end = p.stages[i+1].begin
		}
		parts = append(parts, fmt.Sprintf("%s %.0f s", s.name, end.Sub(s.begin).Seconds()))
	}
	return "where the time went: " + strings.Join(parts, ", ") + "\n"
}

// firstLine is an error without its details.
func firstLine(err error) string {
	line, _, _ := strings.Cut(err.Error(), "\n")
	return line
}
