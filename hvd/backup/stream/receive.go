package stream

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode"
)

// silenceLimit is how long a receiver waits for a frame. A host that dies closes no connection.
const silenceLimit = 30 * time.Second

// ErrInterrupted says that a stream has no end: its sender has died, or can't be reached.
var ErrInterrupted = errors.New("the transfer was interrupted")

// receiver reads a stream from a sender that it doesn't trust.
type receiver struct {
	r      io.ReadCloser
	in     *bufio.Reader
	header Header
	buf    []byte
	disk   int // where the last run ended that wasn't early
	offset uint64
	bytes  uint64
	err    error
}

// Receive reads a stream's header. It takes r over, and closes it to interrupt a read. The Source
// returns only runs that are aligned, inside their disk and in order.
func Receive(ctx context.Context, r io.ReadCloser) (Source, error) {
	s := &receiver{r: r, in: bufio.NewReaderSize(r, smallReads)}
	if err := s.readHeader(ctx); err != nil {
		r.Close()
		return nil, err
	}
	return s, nil
}

func (s *receiver) readHeader(ctx context.Context) error {
	b, err := s.read(ctx, len(magic)+frameSize)
	if err != nil {
		return err
	}
	n := binary.BigEndian.Uint32(b[len(magic)+4:])
	if string(b[:len(magic)]) != magic || b[len(magic)] != kindHeader || n > maxHeader {
		return fmt.Errorf("%w: it has no header", ErrFormat)
	}
	if b, err = s.read(ctx, int(n)); err != nil {
		return err
	}
	if err := json.Unmarshal(b, &s.header); err != nil {
		return fmt.Errorf("%w: %w", ErrFormat, err)
	}
	s.header.Note = oneLine(s.header.Note)
	return s.header.Check()
}

// read returns the next n bytes, which are valid until the next call.
func (s *receiver) read(ctx context.Context, n int) ([]byte, error) {
	if cap(s.buf) < n {
		s.buf = make([]byte, n)
	}
	if s.in.Buffered() >= n && ctx.Err() == nil {
		_, err := io.ReadFull(s.in, s.buf[:n])
		return s.buf[:n], err
	}
	interrupt := func() { s.r.Close() }
	defer context.AfterFunc(ctx, interrupt)()
	silence := time.AfterFunc(silenceLimit, interrupt)
	_, err := io.ReadFull(s.in, s.buf[:n])
	switch silent := !silence.Stop(); {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case silent:
		return nil, fmt.Errorf("%w: nothing came for %v", ErrInterrupted, silenceLimit)
	case err == io.EOF || err == io.ErrUnexpectedEOF:
		return nil, fmt.Errorf("%w: the sender has closed the connection", ErrInterrupted)
	case err != nil:
		return nil, fmt.Errorf("%w: %v", ErrInterrupted, err)
	}
	return s.buf[:n], nil
}

func (s *receiver) Header() *Header { return &s.header }

func (s *receiver) Close() error { return s.r.Close() }

func (s *receiver) Next(ctx context.Context) (r Run, err error) {
	for s.err == nil && r.Length == 0 {
		r, s.err = s.frame(ctx)
	}
	return r, s.err
}

// frame reads one frame. A keepalive is an empty run.
func (s *receiver) frame(ctx context.Context) (Run, error) {
	b, err := s.read(ctx, frameSize)
	if err != nil {
		return Run{}, err
	}
	kind, length := b[0], binary.BigEndian.Uint32(b[4:])
	r := Run{Disk: int(b[1]), Early: b[2] != 0, Length: int(min(length, MaxRun+1)), Offset: binary.BigEndian.Uint64(b[8:])}
	switch {
	case kind == kindKeepalive:
		return Run{}, nil
	case kind == kindEnd && s.bytes == s.header.Bytes:
		return Run{}, cmp.Or(s.amend(ctx, r.Length), io.EOF)
	case kind == kindEnd:
		return Run{}, fmt.Errorf("%w: it ends after %d bytes of %d", ErrFormat, s.bytes, s.header.Bytes)
	case kind == kindError:
		if b, err = s.read(ctx, min(r.Length, maxError)); err == nil {
			err = errors.New(oneLine(string(b)))
		}
		return Run{}, err
	case kind != kindData && kind != kindZeros || !s.fits(r):
		return Run{}, fmt.Errorf("%w: frame of kind %d for %d bytes at %d of disk %d", ErrFormat, kind, length, r.Offset, r.Disk)
	case kind == kindData:
		if r.Data, err = s.read(ctx, r.Length); err != nil {
			return Run{}, err
		}
	}
	if s.bytes += uint64(r.Length); !r.Early {
		s.disk, s.offset = r.Disk, r.Offset+uint64(r.Length)
	}
	return r, nil
}

// amend reads the n bytes behind the last frame.
func (s *receiver) amend(ctx context.Context, n int) error {
	if n == 0 {
		return nil
	}
	b, err := s.read(ctx, n)
	if err != nil {
		return err
	}
	var a amendment
	if json.Unmarshal(b, &a) != nil || a.Consistency != Frozen && a.Consistency != Crash {
		return fmt.Errorf("%w: its end is %.40q", ErrFormat, b)
	}
	s.header.Consistency, s.header.Note, s.header.Gaps = a.Consistency, oneLine(a.Note), a.Gaps
	return s.header.checkLacks()
}

// fits reports whether a run may come next.
func (s *receiver) fits(r Run) bool {
	if r.Disk >= len(s.header.Disks) || r.Disk < s.disk || r.Disk == s.disk && r.Offset < s.offset {
		return false
	}
	size, n := s.header.Disks[r.Disk].Size, uint64(r.Length)
	inside := n > 0 && n <= MaxRun && r.Offset < size && n <= size-r.Offset
	aligned := r.Offset%Cluster == 0 && (n%Cluster == 0 || r.Offset+n == size)
	return inside && aligned && n <= s.header.Bytes-s.bytes
}

// oneLine makes a sender's text safe to print.
func oneLine(text string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, text[:min(len(text), maxError)])
}
