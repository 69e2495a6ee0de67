package volume

import "io"

// chunksAhead is how far an image is read ahead, so that decoding goes on during a flush.
const chunksAhead = 16

// chunk is the result of one Read.
type chunk struct {
	data []byte
	err  error
}

// readAhead is a reader whose source is read by a goroutine. It is not for uploads: when one breaks
// off its context ends, and what was read ahead would be lost to the import that resumes it.
type readAhead struct {
	chunks  chan chunk
	closing chan struct{}
	current chunk
}

func newReadAhead(source io.Reader) *readAhead {
	r := &readAhead{chunks: make(chan chunk, chunksAhead), closing: make(chan struct{})}
	go r.fill(source)
	return r
}

func (r *readAhead) fill(source io.Reader) {
	defer close(r.chunks)
	var ring [chunksAhead + 2][]byte // beside the channel's, each of its ends has one
	for i, err := 0, error(nil); err == nil; i = (i + 1) % len(ring) {
		if ring[i] == nil {
			ring[i] = make([]byte, copyChunk)
		}
		var n int
		n, err = source.Read(ring[i])
		select {
		case r.chunks <- chunk{ring[i][:n], err}:
		case <-r.closing:
			return
		}
	}
}

// Read implements io.Reader.
func (r *readAhead) Read(p []byte) (int, error) {
	for len(r.current.data) == 0 {
		if r.current.err != nil {
			return 0, r.current.err
		}
		r.current = <-r.chunks
	}
	n := copy(p, r.current.data)
	r.current.data = r.current.data[n:]
	return n, nil
}

// close returns when the source isn't read any more.
func (r *readAhead) close() {
	close(r.closing)
	for range r.chunks {
	}
}
