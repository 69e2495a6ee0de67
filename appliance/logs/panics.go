package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/renameio/v2"
	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	// pstoreDir is where the kernel shows what the firmware kept for it.
	pstoreDir = "/sys/fs/pstore"
	// maxPanics is how many panics are kept, and maxPanic the size of one, in bytes.
	maxPanics, maxPanic = 10, 64 << 10
	// panicForm names a panic's file by its time, UTC.
	panicForm = "2006-01-02T150405Z.txt"
	// panicNews is for how long a panic is a finding.
	panicNews = 7 * 24 * time.Hour
)

// piece is a file of pstore: a part of what a kernel said last.
type piece struct {
	name string
	at   time.Time
	text string
}

// pieceHead is a piece's first line (Linux, fs/pstore/platform.c, pstore_dump): part 1 is the end.
var pieceHead = regexp.MustCompile(`^(Panic|Oops|Emergency|Shutdown|Unknown)#(\d+) Part(\d+)\n`)

// assemble makes panics of pieces. An oops that became a panic is told twice, by pieces that count on: both belong to one
// death, as do all that lie within a minute.
func assemble(pieces []piece) (list []api.Panic) {
	type part struct {
		piece
		count, number int
		text          string
	}
	var parts []part
	for _, p := range pieces {
		m := pieceHead.FindStringSubmatch(p.text)
		if m == nil {
			parts = append(parts, part{piece: p, text: p.text})
			continue
		}
		count, err1 := strconv.Atoi(m[2])
		number, err2 := strconv.Atoi(m[3])
		if err1 != nil || err2 != nil {
			continue // more digits than any kernel writes
		}
		parts = append(parts, part{p, count, number, p.text[len(m[0]):]})
	}
	slices.SortStableFunc(parts, func(a, b part) int {
		if d := a.at.Sub(b.at); d.Abs() > time.Minute {
			return cmp.Compare(d, 0)
		}
		return cmp.Or(cmp.Compare(a.count, b.count), cmp.Compare(b.number, a.number))
	})
	var texts [][]byte // of each in list
	for _, p := range parts {
		if n := len(list); n == 0 || p.at.Sub(list[n-1].At).Abs() > time.Minute {
			list = append(list, api.Panic{At: p.at.UTC().Truncate(time.Second)})
			texts = append(texts, nil)
		}
		last := &texts[len(texts)-1]
		*last = append(append(*last, strings.TrimRight(p.text, "\n")...), '\n')
	}
	for i, t := range texts {
		list[i].Text = string(t[max(0, len(t)-maxPanic):])
	}
	return list
}

// cause is why a kernel died, in its own words.
func cause(text string) string {
	found := ""
	for line := range strings.Lines(text) {
		for _, mark := range []string{"Kernel panic - not syncing: ", "BUG: ", "Oops: "} {
			if _, what, ok := strings.Cut(line, mark); ok && (found == "" || strings.HasPrefix(mark, "Kernel")) {
				found = strings.TrimSpace(what)
			}
		}
	}
	return cmp.Or(api.OneLine(found), "it said no reason")
}

// panics are the kernels that died, in files of a directory; and in memory while they can't be written.
type panics struct {
	dir   string
	fresh []api.Panic // that aren't in files
}

// collect takes over what the firmware has kept at from, and returns it. It is deleted there once it is on disk, as firmware has
// little room.
func (p *panics) collect(from string) ([]api.Panic, error) {
	entries, err := os.ReadDir(from)
	if err != nil {
		return nil, err
	}
	var pieces []piece
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), "dmesg-") {
			continue
		}
		path := filepath.Join(from, e.Name())
		text, err := readAtMost(path, maxPanic)
		info, serr := os.Stat(path)
		if err != nil || serr != nil {
			continue // it stays for the next boot
		}
		pieces = append(pieces, piece{path, info.ModTime(), text})
	}
	found := assemble(pieces)
	for _, f := range found {
		err = errors.Join(err, p.keep(f))
	}
	if err != nil {
		p.fresh = found
		return found, fmt.Errorf("what the kernel said when it died stays in the firmware: %w", err)
	}
	for _, x := range pieces {
		err = errors.Join(err, os.Remove(x.name))
	}
	return found, err
}

func readAtMost(path string, n int64) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, n))
	return string(b), err
}

// keep writes a panic's file, and removes the oldest ones.
func (p *panics) keep(x api.Panic) error {
	if err := os.MkdirAll(p.dir, 0o700); err != nil {
		return err
	}
	if err := renameio.WriteFile(filepath.Join(p.dir, x.At.UTC().Format(panicForm)), []byte(x.Text), 0o600); err != nil {
		return err
	}
	names, err := p.files()
	for _, old := range names[:max(0, len(names)-maxPanics)] {
		err = errors.Join(err, os.Remove(filepath.Join(p.dir, old)))
	}
	return err
}

// files are the names of what is kept, the oldest first.
func (p *panics) files() (names []string, err error) {
	entries, err := os.ReadDir(p.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries { // by name, which is by time
		if _, err := time.Parse(panicForm, e.Name()); err == nil {
			names = append(names, e.Name())
		}
	}
	return names, err
}

// list returns what is kept, the oldest first.
func (p *panics) list() ([]api.Panic, error) {
	names, err := p.files()
	if err != nil {
		return p.fresh, err
	}
	list := []api.Panic{}
	for _, name := range names {
		at, err := time.Parse(panicForm, name)
		if err != nil {
			continue // files has tried it
		}
		text, err := readAtMost(filepath.Join(p.dir, name), maxPanic)
		if err != nil {
			return list, err
		}
		list = append(list, api.Panic{At: at, Text: text})
	}
	return append(list, p.fresh...), nil
}

// findings say whether a kernel died lately.
func (p *panics) findings(now time.Time) []api.Finding {
	list, err := p.list()
	if err != nil || len(list) == 0 {
		return []api.Finding{}
	}
	last := list[len(list)-1]
	if now.Sub(last.At) > panicNews {
		return []api.Finding{}
	}
	return []api.Finding{{What: "kernel", Grade: api.Missing, Line: fmt.Sprintf("it died at %s UTC: %s; duet logs --panics shows what it said",
		last.At.UTC().Format(time.DateTime), cause(last.Text))}}
}

// mountPstore makes what the firmware kept visible.
func mountPstore() error {
	if err := unix.Mount("pstore", pstoreDir, "pstore", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil && !errors.Is(err, unix.EBUSY) {
		return fmt.Errorf("mounting %s: %w", pstoreDir, err)
	}
	return nil
}
