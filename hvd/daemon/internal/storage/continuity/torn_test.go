package continuity

import (
	"testing"

	"github.com/duet-ft/duet/hvd/internal/stamp"
)

// Disks that ignore flushes can lose the first stamp, and keep the second one that came after it.
func TestLossOfTheFirstStampAloneCanBeAccepted(t *testing.T) {
	s := newSite(t)
	_, store, _ := s.share()
	first := make([]byte, stamp.Size)
	s.must(store.Blocks.Read(s.Context(), store.Stamps, first))
	s.run(1)
	s.must(store.Blocks.Write(s.Context(), store.Stamps, first), store.Blocks.Sync(s.Context()))
	s.poll()
	s.want("to before its first recorded write")
	s.accept(s.a)
	s.poll()
	s.want("")
	s.run(2)
	s.want("")
}
