package driver

import (
	"errors"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/transfer"
)

// have is what the sender of a state transfer knows of the receiver's memory: a copy that was halted, because it diverged or its link
// broke, leaves it behind, and only pages that differ are sent.
type have struct {
	salt  uint64
	sums  []byte // of the pages from 0 on
	limit int    // pages
	whole bool
}

func newHave(salt uint64, pages int) *have { return &have{salt: salt, limit: pages} }

var errHave = errors.New("the peer's list of pages has gaps or goes on behind its end")

// take adds a Have frame, and says whether that was the last. Frames come in the order of their pages.
func (h *have) take(payload []byte) (whole bool, err error) {
	first, sums, err := wire.ParseHave(payload)
	switch {
	case err != nil:
		return false, err
	case h.whole:
		return false, errHave
	case len(sums) == 0:
		h.whole = true
	case first*wire.SumSize != len(h.sums) || len(h.sums)+len(sums) > h.limit*wire.SumSize:
		return false, errHave
	default:
		if h.sums == nil { // to grow it would take twice the room, and it has 1 GiB for a guest of 256
			h.sums = make([]byte, 0, h.limit*wire.SumSize)
		}
		h.sums = append(h.sums, sums...)
	}
	return h.whole, nil
}

// known says that the peer has a page with this content. The list has to be whole.
func (h *have) known(page int, content []byte) bool {
	at := page * wire.SumSize
	return at+wire.SumSize <= len(h.sums) && transfer.SumOf(content, h.salt) == transfer.Sum(h.sums[at:at+wire.SumSize])
}
