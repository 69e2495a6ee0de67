package checkpoint

import "github.com/duet-ft/duet/hvd/mem"

// The changes of a page are a list of the chunks of 32 bytes that differ. Each has its number, a
// byte with a bit for each of its words of 4 bytes that is the same, and the other words.
//
// Most pages of a checkpoint differ in a few counters and pointers, and this form is found and
// applied with a few vector instructions for each chunk. The functions here define it;
// changes_amd64.s has the same two for AVX2.
const (
	chunkSize, wordSize = 32, 4
	chunks              = mem.PageSize / chunkSize
	maxChunk            = 2 + chunkSize
	maxChanges          = chunks * maxChunk
)

type page = [mem.PageSize]byte

func pageOf(memory []byte, n int) *page { return (*page)(memory[n*mem.PageSize:]) }

// findChangesGo writes the changes from old to now, returns their length, and makes old equal to now.
func findChangesGo(dst *[maxChanges]byte, old, now *page) (n int) {
	for chunk := range chunks {
		was, is := (*[chunkSize]byte)(old[chunk*chunkSize:]), (*[chunkSize]byte)(now[chunk*chunkSize:])
		if *was == *is {
			continue
		}
		head, same := dst[n:], byte(0)
		n += 2
		for at := 0; at < chunkSize; at += wordSize {
			if word := [wordSize]byte(is[at:]); word == [wordSize]byte(was[at:]) {
				same |= 1 << (at / wordSize)
			} else {
				n += copy(dst[n:], word[:])
			}
		}
		head[0], head[1], *was = byte(chunk), same, *is
	}
	return n
}

// applyChangesGo applies the first n bytes of changes. Whatever those are, it writes only within
// the page, and reads less than maxChunk bytes beyond them.
func applyChangesGo(to *page, changes []byte, n int) {
	for from := 0; from < n; {
		chunk, same := to[int(changes[from])%chunks*chunkSize:], changes[from+1]
		from += 2
		for at := 0; at < chunkSize; at += wordSize {
			if same>>(at/wordSize)&1 == 0 {
				from += copy(chunk[at:at+wordSize], changes[from:])
			}
		}
	}
}
