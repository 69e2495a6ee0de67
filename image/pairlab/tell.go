package pairlab

import (
	"context"
	"regexp"
	"strings"
	"time"
)

const (
	// lineWidth is how much of a host's line is shown, in bytes.
	lineWidth = 70
	// statusWait is how long a host may take to say how the pair is.
	statusWait = 2 * time.Second
)

// Status is the sentence that users see on the hosts' page: the first host that answers tells it.
func (p *Pair) Status() string {
	for _, name := range Names {
		if p.hosts[name].Off() != nil {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), statusWait)
		s, err := p.API(name).Status(ctx)
		cancel()
		if err == nil {
			return strings.TrimSuffix(s.Text(time.Now()), ".")
		}
	}
	return "no host answers"
}

// colours are what systemd puts around words for terminals (ECMA-48, control sequences).
var colours = regexp.MustCompile(`\x1b\[[0-9;?]*[A-Za-z]`)

// GuestConsole is the last line that the guest has printed on its console.
func (p *Pair) GuestConsole() string {
	for _, name := range Names {
		ctx, cancel := context.WithTimeout(context.Background(), statusWait)
		text, err := p.API(name).Console(ctx, p.guest.name)
		cancel()
		if err == nil && len(text) > 0 {
			return lastLine(colours.ReplaceAllString(string(text), ""))
		}
	}
	return lastLine()
}

// BootStage says how far an emulated host has booted, by its console.
func (p *Pair) BootStage(name string) string {
	h := p.hosts[name]
	if h.Off() != nil {
		return "it is off"
	}
	switch console := strings.Join(h.Console().Lines(0), "\n"); {
	case strings.Contains(console, "Duet host "):
		return "step 3 of 3, it logs in to the volume"
	case strings.Contains(console, "as init process"):
		return "step 2 of 3, its programs start"
	}
	return "step 1 of 3, its kernel starts"
}

// lastLine is the end of the first text that has any.
func lastLine(texts ...string) string {
	for _, text := range texts {
		lines := strings.Split(strings.TrimSpace(text), "\n")
		if line := strings.TrimSpace(lines[len(lines)-1]); line != "" {
			return strings.ToValidUTF8(line[:min(lineWidth, len(line))], "")
		}
	}
	return "nothing yet"
}
