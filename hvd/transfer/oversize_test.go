package transfer

import (
	"errors"
	"testing"
)

func TestOversizedDeltaCopiesNothing(t *testing.T) {
	delta := AppendDelta(nil, nil, make([]int, MaxDelta+1), func(int) []byte {
		t.Fatal("a page is read")
		return nil
	}, &Memo{})
	if _, err := ApplyDelta(delta, 0, 2*MaxDelta, &Memo{}, nil); !errors.Is(err, ErrDelta) {
		t.Errorf("the receiver says %v", err)
	}
}
