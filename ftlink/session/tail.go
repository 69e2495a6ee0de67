package session

import (
	"fmt"
	"slices"

	"github.com/duet-ft/duet/ftlink/wire"
)

// tail is the end of what a side has sent: the bytes that its peer hasn't said to have taken. Its
// positions count bytes as they went out, packed or not. The zero value is at the stream's start.
type tail struct {
	chunks    queue
	start     uint64 // position of the first chunk
	from, end uint64 // positions of the first byte that isn't taken, and behind the last
	dropped   uint64 // chunk.end of the last chunk that was taken whole
	memory    int    // bytes that the chunks occupy
}

// add takes over a chunk that goes out, and appends its bytes to parts.
func (t *tail) add(parts [][]byte, k *chunk) [][]byte {
	t.end += uint64(k.size())
	if k.log != nil || len(k.b) >= cap(k.b)/2 {
		t.memory += t.chunks.push(k).memory()
		return append(parts, k.b, k.log)
	}
	// Otherwise each acknowledgement would occupy a whole buffer.
	to := t.chunks.room(len(k.b))
	at := len(to.b)
	if at == 0 {
		t.memory += to.memory()
	}
	to.b, to.end, to.traits = append(to.b, k.b...), k.end, to.traits|k.traits
	k.free()
	return append(parts, to.b[at:])
}

// taken forgets what the peer has taken.
func (t *tail) taken(upto uint64) error {
	if upto > t.end {
		return fmt.Errorf("%w: it has taken %d bytes of %d", wire.ErrFrame, upto, t.end)
	}
	t.from = max(t.from, upto)
	for len(t.chunks) > 0 && t.start+uint64(t.chunks[0].size()) <= t.from {
		k := t.chunks.pop()
		t.start, t.dropped, t.memory = t.start+uint64(k.size()), k.end, t.memory-k.memory()
		k.free()
	}
	return nil
}

// back takes back what went out behind the byte upto, which is to be sent again. It returns
// copies: a write to the old leg may still be reading the chunks.
func (t *tail) back(upto uint64) (queue, error) {
	if upto < t.from {
		return nil, fmt.Errorf("%w: it has taken %d bytes, and said %d before", wire.ErrFrame, upto, t.from)
	}
	if err := t.taken(upto); err != nil {
		return nil, err
	}
	var again queue
	skip := upto - t.start
	for _, k := range t.chunks {
		again.push(&chunk{b: slices.Concat(k.b, k.log)[skip:], end: k.end, traits: k.traits})
		skip = 0
	}
	*t = tail{start: upto, from: upto, end: upto, dropped: t.dropped}
	return again, nil
}
