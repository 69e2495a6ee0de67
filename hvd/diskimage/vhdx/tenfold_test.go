package vhdx

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	tenfold.Check(t, "entries of a log", maxLog/page/10, func(n int) tenfold.Parse {
		var log []byte
		for i := range n {
			log = append(log, logged(uint64(i), 0, 0, []write{{i * page, nil, page}})...)
		}
		return func() (int, error) { return replayed(log) }
	})
}

func TestTenfoldLimit(t *testing.T) {
	again := slices.Repeat([]write{{0, nil, maxChanged * page}}, maxZeroed/maxChanged+1)
	if _, err := replayed(logged(1, 0, 0, again)); !errors.Is(err, errLog) {
		t.Errorf("the same zeros again and again: %v", err)
	}
	const torn = 2 * maxOverlap
	log := logged(1, 0, 0, nil)
	for range torn {
		e := logged(0, 0, 0, nil)
		binary.LittleEndian.PutUint32(e[8:], (1+torn)*page)
		log = append(log, e...)
	}
	if _, err := replayed(log); !errors.Is(err, errLog) {
		t.Errorf("entries that each claim the whole log: %v", err)
	}
}

// replayed says how many pages a log changes.
func replayed(log []byte) (int, error) {
	h := make([]byte, page)
	copy(h[48:], guid)
	binary.LittleEndian.PutUint32(h[68:], uint32(len(log)))
	file, err := replay(bytes.NewReader(log), h)
	if err != nil {
		return 0, err
	}
	return len(file.(*changed).pages), nil
}
