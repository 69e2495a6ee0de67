// Package backuptest has a VM in memory, for the tests of backups and their destinations.
package backuptest

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/duet-ft/duet/hvd/backup/stream"
)

// noise is what clusters are cut from.
var noise = func() []byte {
	b := make([]byte, 2*stream.MaxRun)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}()

var zeros [stream.Cluster]byte

type place struct {
	disk    int
	cluster uint64
}

// content is a cluster: Length bytes that depend on the seed, then zeros.
type content struct {
	seed    uint64
	length  int
	written int // the number of streams before it
}

// VM has sparse disks, and tracks their changes.
type VM struct {
	stream.Header
	// Early is the share of runs that come before their turn.
	Early float64
	// Forgot makes streams whole, as if changes weren't known.
	Forgot bool
	// Last is the VM at the moment of its last stream.
	Last *VM

	random   *rand.Rand
	clusters map[place]content
	streams  int
}

// New returns the VM "db", with empty disks of these sizes: root, data1, data2 and so on.
func New(seed uint64, sizes ...uint64) *VM {
	v := &VM{random: rand.New(rand.NewPCG(seed, 0)), clusters: map[place]content{}}
	v.Header = stream.Header{
		VM: "db", UUID: "6f1c2a54-0b7e-4d39-9c11-3e5a7b9d0f24", Time: time.Date(2026, 1, 5, 2, 0, 0, 0, time.UTC),
		Definition: []byte(`{"password":"hunter2"}`), Variables: []byte("BootOrder"), Consistency: stream.Frozen,
	}
	for i, size := range sizes {
		v.Disks = append(v.Disks, stream.Disk{Name: "data" + strconv.Itoa(i), Size: size})
	}
	v.Disks[0].Name = "root"
	return v
}

func (v *VM) length(p place) int {
	return int(min(stream.Cluster, v.Disks[p.disk].Size-p.cluster*stream.Cluster))
}

func (v *VM) count(disk int) uint64 {
	return (v.Disks[disk].Size + stream.Cluster - 1) / stream.Cluster
}

// Write gives n clusters new contents.
func (v *VM) Write(disk int, cluster, n uint64) {
	for p := (place{disk, cluster}); p.cluster < cluster+n; p.cluster++ {
		v.clusters[p] = content{v.random.Uint64() | 1, v.length(p), v.streams}
	}
}

// Discard makes n clusters zeros.
func (v *VM) Discard(disk int, cluster, n uint64) {
	for p := (place{disk, cluster}); p.cluster < cluster+n; p.cluster++ {
		v.clusters[p] = content{written: v.streams}
	}
}

// Scribble writes or discards n short ranges anywhere.
func (v *VM) Scribble(n int) {
	for range n {
		disk := v.random.IntN(len(v.Disks))
		at := v.random.Uint64N(v.count(disk))
		if length := min(1+v.random.Uint64N(3), v.count(disk)-at); v.random.IntN(3) > 0 {
			v.Write(disk, at, length)
		} else {
			v.Discard(disk, at, length)
		}
	}
}

func (v *VM) append(b []byte, p place) []byte {
	c := v.clusters[p]
	if c.seed != 0 {
		b = binary.BigEndian.AppendUint64(b, c.seed)
		b = append(b, noise[c.seed%stream.MaxRun:][:c.length-8]...)
	}
	return append(b, zeros[c.length:v.length(p)]...)
}

// WriteRaw writes the parts of a disk that aren't zeros.
func (v *VM) WriteRaw(w io.WriterAt, disk int) error {
	for p, c := range v.clusters {
		if p.disk == disk && c.seed != 0 {
			if _, err := w.WriteAt(v.append(nil, p), int64(p.cluster*stream.Cluster)); err != nil {
				return err
			}
		}
	}
	return nil
}

// Open returns the VM as a stream. Each one is a day later than the one before.
func (v *VM) Open(_ context.Context, mark string) (stream.Source, error) {
	v.streams++
	v.Time = v.Time.AddDate(0, 0, 1)
	at := &VM{Header: v.Header, clusters: maps.Clone(v.clusters)}
	at.Disks, at.Mark, v.Last = slices.Clone(v.Disks), strconv.Itoa(v.streams), at
	since, err := strconv.Atoi(mark)
	if err == nil && !v.Forgot {
		at.Since = mark
	}
	s := &source{vm: at}
	for disk := range v.Disks {
		for p := (place{disk, 0}); p.cluster < v.count(disk); p.cluster++ {
			if c, ok := v.clusters[p]; at.Since == "" || ok && c.written >= since {
				s.add(p, c.seed != 0)
			}
		}
	}
	for i := range s.runs {
		if r := s.runs[i]; v.random.Float64() < v.Early {
			to := v.random.IntN(i + 1)
			copy(s.runs[to+1:], s.runs[to:i])
			r.Early = true
			s.runs[to] = r
		}
	}
	return s, nil
}

type source struct {
	vm   *VM
	runs []stream.Run // Data is empty, or nil for zeros
	buf  []byte
}

func (s *source) add(p place, data bool) {
	r := stream.Run{Disk: p.disk, Offset: p.cluster * stream.Cluster, Length: s.vm.length(p)}
	if s.vm.Bytes += uint64(r.Length); data {
		r.Data = []byte{}
	}
	if n := len(s.runs); n > 0 {
		if l := &s.runs[n-1]; l.Disk == r.Disk && l.Offset+uint64(l.Length) == r.Offset &&
			l.Length < stream.MaxRun && (l.Data != nil) == data {
			l.Length += r.Length
			return
		}
	}
	s.runs = append(s.runs, r)
}

func (s *source) Header() *stream.Header { return &s.vm.Header }
func (s *source) Close() error           { return nil }

func (s *source) Next(ctx context.Context) (r stream.Run, err error) {
	if len(s.runs) == 0 {
		return r, io.EOF
	}
	if r, s.runs = s.runs[0], s.runs[1:]; r.Data != nil {
		s.buf = s.vm.read(s.buf[:0], r)
		r.Data = s.buf
	}
	return r, context.Cause(ctx)
}

func (v *VM) read(b []byte, r stream.Run) []byte {
	for at := 0; at < r.Length; at += stream.Cluster {
		b = v.append(b, place{r.Disk, (r.Offset + uint64(at)) / stream.Cluster})
	}
	return b
}

// WrongError says that a stream has ended well, and wasn't the VM.
type WrongError string

func (e WrongError) Error() string { return string(e) }

// Equal reads a stream to its end and closes it. It returns the stream's error, or a WrongError
// unless the stream is the whole VM in order.
func (v *VM) Equal(ctx context.Context, s stream.Source) (wrong error) {
	defer s.Close()
	h := s.Header()
	if h.Check() != nil || h.Since != "" || h.UUID != v.UUID || !h.Time.Equal(v.Time) || !slices.Equal(h.Disks, v.Disks) ||
		!bytes.Equal(h.Definition, v.Definition) || !bytes.Equal(h.Variables, v.Variables) {
		wrong = WrongError(fmt.Sprintf("the header is %+v", h))
	}
	var buf []byte
	for disk, offset := 0, uint64(0); ; {
		r, err := s.Next(ctx)
		switch {
		case err == io.EOF && disk == len(v.Disks):
			return wrong
		case err != nil && err != io.EOF:
			return err
		case err != nil || r.Early || r.Disk != disk || r.Offset != offset || r.Length > stream.MaxRun:
			return WrongError(fmt.Sprintf("%d bytes at %d of disk %d come at %d of %d", r.Length, r.Offset, r.Disk, offset, disk))
		}
		same := true
		if r.Data != nil {
			buf = v.read(buf[:0], r)
			same = bytes.Equal(buf, r.Data)
		}
		for at := 0; r.Data == nil && at < r.Length; at += stream.Cluster {
			same = same && v.clusters[place{disk, (offset + uint64(at)) / stream.Cluster}].seed == 0
		}
		if !same {
			wrong = WrongError(fmt.Sprintf("%d bytes at %d of disk %d differ", r.Length, r.Offset, r.Disk))
		}
		if offset += uint64(r.Length); offset == v.Disks[disk].Size {
			disk, offset = disk+1, 0
		}
	}
}
