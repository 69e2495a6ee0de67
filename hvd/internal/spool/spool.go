// Package spool keeps a running VM's stream from waiting for its consumer.
//
// # Place
//
// The daemon reads each backup of a running VM through it. The VM's process saves old content in
// memory (hvd/internal/cbw), and its guest waits when that is full.
//
// # How it works
//
// The source is read all the time, into a queue of blocks. While the consumer lags, the source is
// told to pause: it then sends only what its guest is about to overwrite. Blocks beyond inMemory
// go to the volume, and come back in their turn.
//
// Reading them back counts towards the backup's rate, together with the source's early reads. But
// the rate never makes the queue longer, since that takes room on the volume: a block that is added
// lets one be read at once.
package spool

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/internal/cbw"
)

const (
	// BlockSize is the unit of the queue and of the room.
	BlockSize = 4 << 20
	// inMemory blocks hold what a source sends until it has paused. mostInMemory is for a volume
	// without room.
	inMemory, mostInMemory = 5, 12
	// A run in a block is its disk u8, early u8, has data u8, 0 u8, length u32, offset u64, and its
	// data. A length of 0 ends the block.
	headSize = 16
	// patience is how long a spool without room waits for a consumer that writes to the volume.
	patience = 5 * time.Second
)

// ErrNoRoom is what Room.Grow wraps if it can get no more space.
var ErrNoRoom = errors.New("the volume has no room")

// Room is space on the volume, in blocks. Read is called beside the others.
type Room interface {
	// Grow adds blocks, and returns how many there are. It is asked when all are in use.
	Grow(ctx context.Context) (blocks int, err error)
	// Write may overwrite p.
	Write(ctx context.Context, block int, p []byte) error
	Read(ctx context.Context, block int, p []byte) error
	// Close frees it.
	Close()
}

type toVolumeKey struct{}

// ToVolume returns the context for a spool whose consumer writes to the volume. Without room, that
// spool has the guest wait for the consumer instead of failing, as long as that makes progress.
func ToVolume(ctx context.Context) context.Context {
	return context.WithValue(ctx, toVolumeKey{}, true)
}

// block is a part of the queue. It is small, since 4 TiB are a million.
type block struct {
	data       *[]byte // nil: it is in the room
	place, sum uint32
}

type spool struct {
	from   stream.Source
	header stream.Header
	room   Room
	pause  func(on bool)

	ctx     context.Context // ends with the first error as its cause
	fail    context.CancelCauseFunc
	pumping sync.WaitGroup
	bell    chan struct{}
	grown   chan struct{} // a block was added to the queue
	shrunk  chan struct{} // the consumer has taken one

	pausing sync.Mutex // held while the source is told
	paused  bool

	mu       sync.Mutex
	queue    []block
	tail     []byte // the block that is being filled
	resident int    // blocks of the queue in memory
	writing  bool   // the pump has a block that belongs before tail
	ended    bool
	spare    [][]byte
	free     []uint32 // places of the room
	places   int
	limit    cbw.Limit
	taken    uint64 // bytes of the runs that the consumer has got

	current, rest []byte // the consumer's block
}

// New takes a source and a room over. pause tells the source to hold back, or to go on with, the
// runs that aren't early. rate is the source's, in bytes per second; 0: no limit.
func New(ctx context.Context, from stream.Source, rate int64, room Room, pause func(ctx context.Context, on bool)) stream.Source {
	s := &spool{from: from, header: *from.Header(), room: room, bell: make(chan struct{}, 1)}
	s.grown, s.shrunk, s.limit.Rate = make(chan struct{}, 1), make(chan struct{}, 1), rate
	s.ctx, s.fail = context.WithCancelCause(ctx)
	reading, stop := context.WithCancel(s.ctx)
	s.pause = func(on bool) { pause(reading, on) }
	s.pumping.Go(func() {
		defer stop()
		// The VM's process is free for the next job then, however long the consumer takes.
		defer from.Close()
		if err := s.pump(); err != nil {
			s.fail(err)
		}
	})
	return s
}

func (s *spool) pump() error {
	for {
		r, err := s.from.Next(s.ctx)
		if err != nil && err != io.EOF {
			return err
		}
		s.mu.Lock()
		var full []byte
		if len(s.tail)+2*headSize+len(r.Data) > BlockSize {
			full, s.tail, s.writing = s.tail, nil, true
		}
		if s.ended = err == io.EOF; !s.ended {
			s.append(r)
		}
		s.mu.Unlock()
		if full != nil {
			err := s.push(full)
			for errors.Is(err, ErrNoRoom) && s.awaitConsumer() {
				err = s.push(full)
			}
			if err != nil {
				return err
			}
		}
		ring(s.bell)
		if err == io.EOF {
			return nil
		}
	}
}

// awaitConsumer reports whether a consumer that may hold up the guest has taken a block in time.
func (s *spool) awaitConsumer() bool {
	if s.ctx.Value(toVolumeKey{}) == nil {
		return false
	}
	select {
	case <-s.shrunk:
		return true
	case <-time.After(patience):
	case <-s.ctx.Done():
	}
	return false
}

func ring(bell chan<- struct{}) {
	select {
	case bell <- struct{}{}:
	default:
	}
}

// buffer returns an empty block. With the lock.
func (s *spool) buffer() (b []byte) {
	if n := len(s.spare) - 1; n >= 0 {
		b, s.spare = s.spare[n], s.spare[:n]
		return b[:0]
	}
	return make([]byte, 0, BlockSize)
}

// append adds a run to the tail. With the lock.
func (s *spool) append(r stream.Run) {
	if s.tail == nil {
		s.tail = s.buffer()
	}
	head := [4]byte{byte(r.Disk)}
	if r.Early {
		head[1] = 1
		s.limit.Count(time.Now(), r.Length)
	}
	if r.Data != nil {
		head[2] = 1
	}
	s.tail = binary.BigEndian.AppendUint32(append(s.tail, head[:]...), uint32(r.Length))
	s.tail = append(binary.BigEndian.AppendUint64(s.tail, r.Offset), r.Data...)
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// push adds a block to the queue.
func (s *spool) push(data []byte) error {
	s.mu.Lock()
	resident := s.resident
	s.mu.Unlock()
	b := block{data: &data}
	if resident >= inMemory {
		switch spilled, err := s.spill(data); {
		case err == nil:
			b = spilled
		case !errors.Is(err, ErrNoRoom):
			return fmt.Errorf("old content can't be kept on the volume: %w", err)
		case resident >= mostInMemory:
			s.mu.Lock()
			defer s.mu.Unlock()
			return fmt.Errorf("the guest overwrites its disks faster than the destination takes their old content, which needs up to %d MiB: %w",
				(s.header.Bytes-s.taken)>>20+1, err)
		}
	}
	s.mu.Lock()
	if s.queue, s.writing = append(s.queue, b), false; b.data != nil {
		s.resident++
	} else {
		s.spare = append(s.spare, data)
	}
	s.mu.Unlock()
	ring(s.grown)
	s.tellSource()
	return nil
}

// spill writes a block to the room. Nothing flushes it, so a checksum shows if the target loses it.
func (s *spool) spill(data []byte) (block, error) {
	place, err := s.place()
	if err != nil {
		return block{}, err
	}
	whole := data[:BlockSize]
	clear(whole[len(data):])
	b := block{place: place, sum: crc32.Checksum(whole, castagnoli)}
	return b, s.room.Write(s.ctx, int(place), whole)
}

// place prefers one that was used before, which takes no more of a thin volume.
func (s *spool) place() (uint32, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.free) == 0 {
		s.mu.Unlock()
		n, err := s.room.Grow(s.ctx)
		if s.mu.Lock(); err != nil && len(s.free) == 0 {
			return 0, err
		}
		for i := n - 1; i >= s.places; i-- {
			s.free = append(s.free, uint32(i))
		}
		s.places = max(s.places, n)
	}
	n := len(s.free) - 1
	place := s.free[n]
	s.free = s.free[:n]
	return place, nil
}

// tellSource has it pause exactly while a whole block waits.
func (s *spool) tellSource() {
	s.pausing.Lock()
	defer s.pausing.Unlock()
	s.mu.Lock()
	want, ended := len(s.queue) > 0, s.ended
	s.mu.Unlock()
	if want != s.paused && !ended {
		s.paused = want
		s.pause(want)
	}
}

func (s *spool) Header() *stream.Header { return &s.header }

func (s *spool) Next(ctx context.Context) (stream.Run, error) {
	for len(s.rest) < headSize || binary.BigEndian.Uint32(s.rest[4:]) == 0 {
		if err := s.nextBlock(ctx); err != nil {
			return stream.Run{}, err
		}
	}
	if s.ctx.Err() != nil {
		return stream.Run{}, context.Cause(s.ctx)
	}
	b := s.rest
	r := stream.Run{Disk: int(b[0]), Early: b[1] != 0, Length: int(binary.BigEndian.Uint32(b[4:])), Offset: binary.BigEndian.Uint64(b[8:])}
	if s.rest = b[headSize:]; b[2] != 0 {
		r.Data, s.rest = s.rest[:r.Length], s.rest[r.Length:]
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.taken += uint64(r.Length)
	return r, nil
}

// nextBlock gives the consumer one, or waits for a while and gives it none.
func (s *spool) nextBlock(ctx context.Context) error {
	b, ok, ended := s.take()
	switch {
	case ended:
		last := s.from.Header()
		s.header.Consistency, s.header.Note, s.header.Gaps = last.Consistency, last.Note, last.Gaps
		return io.EOF
	case !ok:
		select {
		case <-s.bell:
			return nil
		case <-s.ctx.Done():
			return context.Cause(s.ctx)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	case b.data == nil:
		if err := s.readBack(ctx, b); err != nil {
			s.fail(err)
			return context.Cause(s.ctx)
		}
	}
	s.rest = s.current
	ring(s.shrunk)
	s.tellSource()
	return nil
}

// readBack fills the consumer's block from the room.
func (s *spool) readBack(ctx context.Context, b block) error {
	s.mu.Lock()
	wait := s.limit.Wait(time.Now())
	s.mu.Unlock()
	select {
	case <-time.After(wait):
	case <-s.grown:
	case <-s.ctx.Done():
		return context.Cause(s.ctx)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	s.mu.Lock()
	s.limit.Count(time.Now(), BlockSize)
	s.mu.Unlock()
	err := s.room.Read(s.ctx, int(b.place), s.current)
	if err == nil && crc32.Checksum(s.current, castagnoli) != b.sum {
		err = errors.New("the target has lost it")
	}
	if err != nil {
		return fmt.Errorf("old content can't be read back from the volume: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free = append(s.free, b.place)
	return nil
}

// take makes the next block the current one, but doesn't read it from the room.
func (s *spool) take() (b block, ok, ended bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current != nil {
		s.spare = append(s.spare, s.current)
	}
	s.current, s.rest = nil, nil
	switch {
	case len(s.queue) > 0:
		b, s.queue[0] = s.queue[0], block{}
		if s.queue = s.queue[1:]; b.data == nil {
			s.current = s.buffer()[:BlockSize]
		} else {
			s.current, s.resident = *b.data, s.resident-1
		}
	case s.writing:
		return b, false, false
	case s.tail == nil:
		return b, false, s.ended
	default:
		s.current, s.tail = s.tail, nil
		b.data = &s.current
	}
	return b, true, false
}

func (s *spool) Close() error {
	s.fail(nil)
	s.pumping.Wait()
	s.room.Close()
	return nil
}
