package checkpoint

import "github.com/klauspost/cpuid/v2"

var hasAVX2 = cpuid.CPU.Has(cpuid.AVX2)

func findChanges(dst *[maxChanges]byte, old, now *page) int {
	if hasAVX2 {
		return findChangesAVX2(dst, old, now)
	}
	return findChangesGo(dst, old, now)
}

func applyChanges(to *page, changes []byte, n int) {
	if changes = changes[:n+maxChunk]; hasAVX2 {
		applyChangesAVX2(to, &changes[0], n)
	} else {
		applyChangesGo(to, changes, n)
	}
}

//go:noescape
func findChangesAVX2(dst *[maxChanges]byte, old, now *page) int

//go:noescape
func applyChangesAVX2(to *page, changes *byte, n int)

// shuffleTables are the operands of VPERMD. The first three are indexed by a chunk's byte of
// unchanged words.
type shuffleTables struct {
	gather [256][8]byte // moves the changed words to the front
	spread [256][8]byte // moves them back; negative for a word that stays
	size   [256]uint64  // of the chunk in the list
	lanes  [8]byte      // undoes the interleaving of the pack instructions
}

//lint:ignore U1000 changes_amd64.s reads it.
var shuffles = func() (t shuffleTables) {
	t.lanes = [8]byte{0, 4, 1, 5, 2, 6, 3, 7}
	for same := range 256 {
		changed := byte(0)
		for word := range byte(8) {
			if t.spread[same][word] = 0x80; same>>word&1 == 0 {
				t.gather[same][changed], t.spread[same][word] = word, changed
				changed++
			}
		}
		t.size[same] = 2 + wordSize*uint64(changed)
	}
	return t
}()
