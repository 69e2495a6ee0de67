package stream

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"sync"
	"time"
)

const (
	magic     = "DUETVMS1"
	frameSize = 16
	maxHeader = 4 << 20 // a definition and the firmware variables have 1 MiB each
	maxError  = 1 << 10
	// smallReads is the buffer for frames without data.
	smallReads = 4 << 10
	// keepaliveEvery lets a receiver tell a slow source from a dead host.
	keepaliveEvery = 2 * time.Second
)

const (
	kindHeader = 1 + iota
	kindData
	kindZeros
	kindKeepalive
	kindError
	kindEnd
)

// sender writes frames whole. Those of zeros wait for each other, up to the next keepalive: an
// empty terabyte has a million.
type sender struct {
	mu    sync.Mutex
	w     io.Writer
	heads []byte
}

func (s *sender) frame(kind byte, r Run) error {
	head := [frameSize]byte{kind, byte(r.Disk)}
	if r.Early {
		head[2] = 1
	}
	binary.BigEndian.PutUint32(head[4:], uint32(r.Length))
	binary.BigEndian.PutUint64(head[8:], r.Offset)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.heads = append(s.heads, head[:]...); kind == kindZeros && len(s.heads) < smallReads {
		return nil
	}
	_, err := s.w.Write(s.heads)
	if s.heads = s.heads[:0]; err == nil && len(r.Data) > 0 {
		_, err = s.w.Write(r.Data)
	}
	return err
}

// keepAlive sends keepalives until stop is called. If one fails, so does the next frame.
func (s *sender) keepAlive() (stop func()) {
	stopped := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		for {
			select {
			case <-stopped:
				return
			case <-time.After(keepaliveEvery):
				_ = s.frame(kindKeepalive, Run{})
			}
		}
	})
	return func() {
		close(stopped)
		running.Wait()
	}
}

// Send writes a stream to w, which must not buffer it. An error of the source is sent, too.
func Send(ctx context.Context, w io.Writer, from Source) error {
	h := from.Header()
	first := *h
	header, err := json.Marshal(h)
	if err != nil {
		return err
	}
	if _, err := io.WriteString(w, magic); err != nil {
		return err
	}
	s := &sender{w: w}
	if err := s.frame(kindHeader, Run{Length: len(header), Data: header}); err != nil {
		return err
	}
	stop := s.keepAlive()
	var r Run
	var failed error
	for err == nil {
		if r, failed = from.Next(ctx); failed != nil {
			break
		}
		if r.Data == nil {
			err = s.frame(kindZeros, r)
		} else {
			err = s.frame(kindData, r)
		}
	}
	stop()
	switch {
	case err != nil:
		return err
	case failed == io.EOF && h.Consistency == first.Consistency && h.Note == first.Note && slices.Equal(h.Gaps, first.Gaps):
		return s.frame(kindEnd, Run{})
	case failed == io.EOF:
		text, _ := json.Marshal(amendment{h.Consistency, oneLine(h.Note), h.Gaps}) // of strings and numbers
		return s.frame(kindEnd, Run{Length: len(text), Data: text})
	}
	text := []byte(failed.Error())
	text = text[:min(len(text), maxError)]
	return errors.Join(failed, s.frame(kindError, Run{Length: len(text), Data: text}))
}
