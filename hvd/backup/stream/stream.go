// Package stream carries a VM as it was at one moment: its definition, its firmware variables and
// its disks. Backups, restores, snapshots, rollbacks and clones each copy one Source.
//
// # Order
//
// Runs ascend by disk and offset. The exception is an early run, which was saved because the guest
// was about to overwrite it: it comes before its turn, and is left out then. So each cluster comes
// once at most. A whole stream has all of them; one with Header.Since only those that may have
// changed.
//
// # Format
//
// Numbers are big-endian.
//
//	"DUETVMS1"
//	frames of 16 bytes: kind u8, disk u8, early u8, 0 u8, length u32, offset u64
//	  1 header     then length bytes of JSON; the first frame
//	  2 data       then length bytes
//	  3 zeros
//	  4 keepalive
//	  5 error      then length bytes of text; the last frame of a stream that has failed
//	  6 end        the last frame of a complete stream; then length bytes of JSON, which amend
//	               the header's consistency, note and gaps
package stream

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"time"
)

const (
	// Cluster is the unit of a run in bytes. Only the last cluster of a disk may be shorter.
	Cluster = 64 << 10
	// MaxRun is the length of the longest run.
	MaxRun = 1 << 20
	// MaxBytes is the size that all disks of a VM may have together.
	MaxBytes = 64 << 40

	maxDisks = 16
)

// The values of Header.Consistency.
const (
	Frozen  = "frozen"  // the guest's agent had frozen its file systems
	Stopped = "stopped" // the VM was off
	Crash   = "crash"   // the disks are as after a power cut
)

// Header describes the VM and the moment.
type Header struct {
	VM   string    `json:"vm"`
	UUID string    `json:"uuid"`
	Time time.Time `json:"time"`
	// Definition is what POST /v1/vms takes. The disks' sizes at the moment are those of Disks.
	Definition json.RawMessage `json:"definition,omitempty"`
	Variables  []byte          `json:"variables,omitempty"` // of the UEFI firmware
	Disks      []Disk          `json:"disks"`
	// LeftOut names the disks of the definition that the stream lacks, because of its no_backup.
	LeftOut []string `json:"left_out,omitempty"`
	// Gaps are complete only when the stream has ended.
	Gaps []Gap `json:"gaps,omitempty"`

	// Consistency and Note may change when the stream ends: a guest's thaw can take minutes.
	Consistency string `json:"consistency"`
	Note        string `json:"note,omitempty"` // why the file systems weren't frozen

	// Mark names the moment, so that a later stream can be asked for what has changed since. It is
	// empty if changes aren't tracked.
	Mark string `json:"mark,omitempty"`
	// Since is the Mark that was asked for, or empty if the stream is whole. What such a stream
	// leaves out is as it was then, or zeros where a disk has grown.
	Since string `json:"since,omitempty"`
	// Bytes is the length of all runs together.
	Bytes uint64 `json:"bytes"`
}

// amendment is what the end of a stream may change.
type amendment struct {
	Consistency string `json:"consistency"`
	Note        string `json:"note,omitempty"`
	Gaps        []Gap  `json:"gaps,omitempty"`
}

// SetMemory changes the memory in the VM's definition, unless mib is 0.
func (h *Header) SetMemory(mib int) (err error) {
	if mib == 0 {
		return nil
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(h.Definition, &fields); err != nil || fields == nil {
		return fmt.Errorf("%w: its VM has no definition", ErrFormat)
	}
	fields["memory_mib"] = strconv.AppendInt(nil, int64(mib), 10)
	h.Definition, err = json.Marshal(fields)
	return err
}

// Disk is one of the VM's disks.
type Disk struct {
	Name string `json:"name"`
	Size uint64 `json:"size_bytes"`
}

// Run is a part of a disk.
type Run struct {
	Disk   int // index in Header.Disks
	Offset uint64
	Length int
	Data   []byte // nil: zeros. It is valid until the next call of Next.
	Early  bool
}

// Source is a stream. It is read by one goroutine.
type Source interface {
	Header() *Header
	// Next returns io.EOF after the last run. Until then nothing is known to be consistent: after
	// any other error, all that came has to be thrown away.
	Next(ctx context.Context) (Run, error)
	Close() error
}

// ErrFormat says that bytes are not a valid stream.
var ErrFormat = errors.New("invalid VM stream")

var (
	validName = regexp.MustCompile(`^[a-z0-9-]{1,32}$`)
	validUUID = regexp.MustCompile(`^[0-9a-fA-F-]{36}$`)
	validMark = regexp.MustCompile(`^[0-9a-f-]{0,64}$`)
)

// Check fails unless the names are safe as file names, and the sizes are within the limits.
func (h *Header) Check() error {
	var total uint64
	names := map[string]bool{}
	for _, d := range h.Disks {
		if !validName.MatchString(d.Name) || names[d.Name] || d.Size == 0 || d.Size%4096 != 0 {
			return fmt.Errorf("%w: disk %.40q of %d bytes", ErrFormat, d.Name, d.Size)
		}
		if d.Size > MaxBytes-total {
			return fmt.Errorf("the VM's disks have more than %d TiB, which is the limit", MaxBytes>>40)
		}
		names[d.Name], total = true, total+d.Size
	}
	switch {
	case !validName.MatchString(h.VM) || !validUUID.MatchString(h.UUID):
		return fmt.Errorf("%w: VM %.40q with UUID %.40q", ErrFormat, h.VM, h.UUID)
	case len(h.Disks) == 0 || len(h.Disks) > maxDisks:
		return fmt.Errorf("%w: %d disks", ErrFormat, len(h.Disks))
	case h.Consistency != Frozen && h.Consistency != Stopped && h.Consistency != Crash:
		return fmt.Errorf("%w: consistency %.40q", ErrFormat, h.Consistency)
	case !validMark.MatchString(h.Mark) || !validMark.MatchString(h.Since):
		return fmt.Errorf("%w: marks %.70q and %.70q", ErrFormat, h.Mark, h.Since)
	case h.Bytes > total || h.Since == "" && h.Bytes != total:
		return fmt.Errorf("%w: it announces %d bytes of %d", ErrFormat, h.Bytes, total)
	}
	return h.checkLacks()
}

// Counted returns a Source that reports after each run how many of Header.Bytes have come.
func Counted(s Source, progress func(done, total int64)) Source {
	progress(0, int64(s.Header().Bytes))
	return &counted{Source: s, progress: progress}
}

type counted struct {
	Source
	progress func(done, total int64)
	done     int64
}

func (c *counted) Next(ctx context.Context) (Run, error) {
	r, err := c.Source.Next(ctx)
	c.done += int64(r.Length)
	c.progress(c.done, int64(c.Header().Bytes))
	return r, err
}
