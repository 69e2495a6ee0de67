package backup

import (
	"fmt"
	"slices"
	"strings"
	"sync"
)

// maxLosses bounds the ranges that are named. Further ones are joined with what lies between them.
const maxLosses = 1000

// Loss is a range of a disk that a restore has replaced by zeros.
type Loss struct {
	Disk          string
	Offset, Bytes int64
}

func (l Loss) String() string {
	return fmt.Sprintf("disk %s, bytes %d to %d", l.Disk, l.Offset, l.Offset+l.Bytes-1)
}

// Losses is what the stream of Salvage has skipped. It is complete at the stream's end.
type Losses struct {
	Ranges []Loss // in the order of the disks
	Bytes  int64  // that were skipped
	// Doubts name damage whose extent is unknown: an index, or a file that an older backup's replaces.
	Doubts []string

	mu    sync.Mutex // indexes are opened concurrently
	first *Damage
}

func (l *Losses) add(disk string, offset, n int64, cause *Damage) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.Bytes += n; l.first == nil {
		l.first = cause
	}
	if i := len(l.Ranges) - 1; i >= 0 && l.Ranges[i].Disk == disk {
		if last := &l.Ranges[i]; last.Offset+last.Bytes == offset || len(l.Ranges) >= maxLosses {
			last.Bytes = offset + n - last.Offset
			return
		}
	}
	l.Ranges = append(l.Ranges, Loss{disk, offset, n})
}

func (l *Losses) doubt(cause *Damage, effect string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.first == nil {
		l.first = cause
	}
	if text := fmt.Sprintf("in backup %s, %s: %s", cause.ID, cause.Text, effect); !slices.Contains(l.Doubts, text) {
		l.Doubts = append(l.Doubts, text)
	}
}

// Damage is the first that was passed over, or nil.
func (l *Losses) Damage() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.first == nil {
		return nil
	}
	return l.first
}

// Lines name each loss and each doubt.
func (l *Losses) Lines() (lines []string) {
	for _, r := range l.Ranges {
		lines = append(lines, r.String())
	}
	return append(lines, l.Doubts...)
}

// Summary is one line that names the first few.
func (l *Losses) Summary() string {
	const few = 4
	lines := l.Lines()
	if len(lines) == 0 {
		return "no damage was found"
	}
	if more := len(lines) - few; more > 0 {
		lines = append(lines[:few], fmt.Sprintf("and %d more", more))
	}
	if l.Bytes == 0 {
		return "DAMAGED: " + strings.Join(lines, "; ")
	}
	return fmt.Sprintf("DAMAGED: %d KiB were replaced by zeros: %s", l.Bytes>>10, strings.Join(lines, "; "))
}
