package session

import (
	"math/bits"
	"sync"

	"github.com/duet-ft/duet/ftlink/wire"
)

// traits say how the frames of a chunk are to be sent.
type traits uint8

const (
	inline   traits = 1 << iota // the sender writes it, if it is small and the writer idle
	packable                    // plain log or pages that no packer has tried yet
	bulk                        // pages or state: the short queue and the pace apply
	credited                    // the sender bounds what it has under way, so it never waits
)

// chunk is a run of whole frames. It moves from the queue to the tail without being copied.
type chunk struct {
	b       []byte
	log     []byte // the caller's memory; if set, b is only the header of this one Log frame
	lsn     uint64 // of log
	end     uint64 // Conn.queued after its last frame
	traits  traits
	claimed bool // a packer is reading it
}

func (k *chunk) size() int { return len(k.b) + len(k.log) }

func (k *chunk) memory() int { return cap(k.b) + cap(k.log) }

// Buffers come in powers of two, plus room for the headers of a payload of such a size.
const (
	leastBuffer = 4 << 10
	headerRoom  = 1 << 10
)

var chunkPools [11]sync.Pool // up to wire.MaxPayload

func sizeClass(n int) int { return bits.Len(uint(max(0, n-headerRoom-1) / leastBuffer)) }

func classSize(class int) int { return leastBuffer<<class + headerRoom }

// newChunk returns an empty chunk with room for n bytes.
func newChunk(n int) *chunk {
	class := sizeClass(n)
	if class >= len(chunkPools) {
		return &chunk{b: make([]byte, 0, n)}
	}
	if k, ok := chunkPools[class].Get().(*chunk); ok {
		return k
	}
	return &chunk{b: make([]byte, 0, classSize(class))}
}

// logChunk returns a plain Log frame that refers to log.
func logChunk(lsn uint64, log []byte) *chunk {
	header := wire.AppendLogHeader(make([]byte, 0, wire.LogHeaderSize), lsn, len(log))
	return &chunk{b: header, log: log, lsn: lsn}
}

// free gives up a chunk that nobody reads any more.
func (k *chunk) free() {
	if class := sizeClass(cap(k.b)); class < len(chunkPools) && cap(k.b) == classSize(class) {
		*k = chunk{b: k.b[:0]}
		chunkPools[class].Put(k)
	}
}

// packed returns a compressed copy of the chunk's frames.
func (k *chunk) packed() *chunk {
	p := newChunk(k.size())
	if k.log != nil {
		p.b = wire.AppendLog(p.b, k.lsn, k.log)
	} else {
		p.b = wire.Pack(p.b, k.b)
	}
	return p
}

// queue is a sequence of chunks.
type queue []*chunk

// room returns the last chunk, which is a new one unless n more bytes fit.
func (q *queue) room(n int) *chunk {
	if len(*q) > 0 {
		if k := (*q)[len(*q)-1]; !k.claimed && cap(k.b)-len(k.b) >= n {
			return k
		}
	}
	return q.push(newChunk(n))
}

func (q *queue) push(k *chunk) *chunk {
	*q = append(*q, k)
	return k
}

func (q *queue) pop() *chunk {
	k := (*q)[0]
	if (*q)[0] = nil; len(*q) == 1 {
		*q = (*q)[:0] // keeps the array, so that a frame at a time allocates nothing
	} else {
		*q = (*q)[1:]
	}
	return k
}
