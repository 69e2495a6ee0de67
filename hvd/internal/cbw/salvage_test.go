package cbw

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/iscsi"
)

// scratched is a disk of ones whose reads may fail. A failed read leaves garbage in its buffer.
type scratched struct {
	block int
	fails func(first, end uint64) error
}

func (d scratched) BlockSize() int { return d.block }

func (d scratched) Read(_ context.Context, sector uint64, p []byte) error {
	time.Sleep(readTime)
	err := d.fails(sector, sector+uint64(len(p)/sectorSize))
	copy(p, bytes.Repeat([]byte{map[bool]byte{true: 1, false: 0xee}[err == nil]}, len(p)))
	return err
}

func badSectors(cause error, bad ...uint64) func(first, end uint64) error {
	return func(first, end uint64) error {
		if slices.ContainsFunc(bad, func(s uint64) bool { return first <= s && s < end }) {
			return fmt.Errorf("READ: %w", cause)
		}
		return nil
	}
}

// intactBut reads a scratched disk, and fails the test unless its gaps are its only zeros.
func intactBut(t *testing.T, v *View) ([]stream.Gap, error) {
	t.Helper()
	got := make([]byte, v.size(0))
	for {
		r, err := v.Next(t.Context())
		if err == io.EOF {
			break
		} else if err != nil {
			return nil, err
		}
		copy(got[r.Offset:], r.Data)
	}
	want := bytes.Repeat([]byte{1}, len(got))
	for _, g := range v.Header().Gaps {
		clear(want[g.Offset:][:g.Bytes])
	}
	if !bytes.Equal(got, want) {
		t.Errorf("the disk differs elsewhere than in %v", v.Header().Gaps)
	}
	return v.Header().Gaps, nil
}

func TestOnlyBadSectorsBecomeZeros(t *testing.T) {
	const size = 64<<20 + 12288
	for _, c := range []struct {
		block int
		cause error
		want  string
	}{
		{512, iscsi.ErrMedium, "[sectors 2047 to 2048 of disk root sector 100000 of disk root sector 131095 of disk root]"},
		{4096, iscsi.ErrStorage, "[sectors 2040 to 2055 of disk root sectors 100000 to 100007 of disk root sectors 131088 to 131095 of disk root]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			v := whole(t, scratched{c.block, badSectors(c.cause, 2047, 2048, 100_000, size/sectorSize-1)}, size, Config{SkipUnreadable: true})
			v.Preserve(0, 100_000*sectorSize, sectorSize)
			if gaps, err := intactBut(t, v); err != nil || fmt.Sprint(gaps) != c.want {
				t.Errorf("with blocks of %d bytes, the gaps are %v: %v", c.block, gaps, err)
			}
		})
	}
}

func TestErrorNamesTheSectorAndTheFlag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, err := drain(t.Context(), whole(t, scratched{512, badSectors(iscsi.ErrMedium, 100_000)}, 64<<20, Config{}))
		if !strings.Contains(err.Error(), "sector 100000 of disk root") || !strings.Contains(err.Error(), "--skip-unreadable") {
			t.Error(err)
		}
	})
}

func TestOutageLeavesNoGap(t *testing.T) {
	for _, cause := range []error{iscsi.ErrMedium, iscsi.ErrStorage, iscsi.ErrOffline} {
		for _, failures := range []int64{1, 2, 3, 4, 5, 6, 7, 8, 1 << 30} {
			synctest.Test(t, func(t *testing.T) {
				var reads atomic.Int64
				disk := scratched{512, func(_, _ uint64) error {
					return map[bool]error{true: cause}[reads.Add(1) <= failures]
				}}
				gaps, err := intactBut(t, whole(t, disk, 1<<20, Config{SkipUnreadable: true}))
				if len(gaps) > 0 || err != nil && !errors.Is(err, cause) {
					t.Errorf("%d reads have failed with %q: gaps %v, %v", failures, cause, gaps, err)
				}
			})
		}
	}
}

// Only the target's word on its medium makes a gap, and only if it stays the same for a while.
func TestPassingFaultOfOneSectorLeavesNoGap(t *testing.T) {
	for cause, lasts := range map[error]time.Duration{iscsi.ErrMedium: 5 * time.Second, iscsi.ErrUnknownOutcome: time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			begun := time.Now()
			disk := scratched{512, func(first, end uint64) error {
				return map[bool]error{true: badSectors(cause, 9)(first, end)}[time.Since(begun) < lasts]
			}}
			gaps, err := intactBut(t, whole(t, disk, 1<<20, Config{SkipUnreadable: true}))
			if len(gaps) > 0 || (err == nil) != (cause == iscsi.ErrMedium) {
				t.Errorf("%q for %v: gaps %v, %v", cause, lasts, gaps, err)
			}
		})
	}
}

func TestGuestDoesNotWaitLongForBadSectors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const toFail = 7 * time.Second
		v, begun := whole(t, scratched{512, func(first, end uint64) error {
			err := badSectors(iscsi.ErrMedium, 8, 9, 10, 11)(first, end)
			if err != nil {
				time.Sleep(toFail)
			}
			return err
		}}, 1<<20, Config{SkipUnreadable: true}), time.Now()
		v.Preserve(0, 0, 512)
		if time.Since(begun) > MaxWait || !errors.Is(v.Err(), errSalvage) {
			t.Errorf("the write has waited for %v: %v", time.Since(begun), v.Err())
		}
		time.Sleep(probes * 2 * toFail) // for the reads under way
	})
}
