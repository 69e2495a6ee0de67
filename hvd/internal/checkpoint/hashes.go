package checkpoint

import "github.com/zeebo/xxh3"

// table has a value for each page. It allocates them in groups as they are used, so that making
// one takes no time at any size of memory.
type table[T any] []*[tableGroup]T

const tableGroup = 256

func newTable[T any](pages int) table[T] { return make(table[T], pages/tableGroup+1) }

func (t table[T]) at(n int) *T {
	group := &t[n/tableGroup]
	if *group == nil {
		*group = new([tableGroup]T)
	}
	return &(*group)[n%tableGroup]
}

// get allocates nothing.
func (t table[T]) get(n int) (v T) {
	if group := t[n/tableGroup]; group != nil {
		v = group[n%tableGroup]
	}
	return v
}

// Hashes names the content that both hosts have of a page, so that a page which is logged as written
// and hasn't changed isn't sent. Page tables are such pages: the processor's walk counts as a write,
// and a large guest has more of them than there are shadows.
//
// Each host has its own, which the state transfer begins and the checkpoints keep up, so that it is
// ready after a switchover. A page that has changed in part has no hash until it is sent whole.
type Hashes struct {
	salt uint64
	sums table[xxh3.Uint128]
}

// HashBytes is what Hashes takes for each page, and an Encoder's index of its shadows with it.
const HashBytes = 16 + 4

// NewHashes knows no page. The salt is random, so that a guest can't prepare two pages with one hash.
func NewHashes(pages int, salt uint64) *Hashes { return &Hashes{salt, newTable[xxh3.Uint128](pages)} }

// Note says that both hosts have page n with this content, and reports whether that was known.
func (h *Hashes) Note(n int, content []byte) (known bool) {
	sum, at := xxh3.Hash128Seed(content, h.salt), h.sums.at(n)
	known, *at = *at == sum, sum
	return known
}

// forget may be called concurrently for different pages.
func (h *Hashes) forget(n int) {
	if h.sums.get(n) != (xxh3.Uint128{}) {
		*h.sums.at(n) = xxh3.Uint128{}
	}
}
