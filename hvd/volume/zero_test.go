package volume

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"github.com/duet-ft/duet/hvd/iscsi"
)

// unmapper is a volume that claims to zero by unmapping. thin is what it really does.
type unmapper struct {
	*MemorySession
	thin  func(lba, n uint64) error
	plain uint64 // blocks that were zeroed without unmapping
}

func (u *unmapper) CanZeroThin() bool { return true }

func (u *unmapper) ZeroThin(_ context.Context, lba, n uint64) error { return u.thin(lba, n) }

func (u *unmapper) Zero(_ context.Context, lba, n uint64) error {
	u.plain += n
	return u.clear(lba, n)
}

func (u *unmapper) clear(lba, n uint64) error {
	return u.Write(context.Background(), lba, make([]byte, n*512))
}

// TestZeroThin has targets that keep their word, lie and refuse. The disk ends as durable zeros.
func TestZeroThin(t *testing.T) {
	const first, blocks, unit = 2048, 8192, 128
	refused := &iscsi.CommandError{Op: "WRITE SAME", Status: 2, Sense: iscsi.Sense{Key: 5}}
	for name, c := range map[string]struct {
		thin  func(u *unmapper, lba, n uint64) error
		plain uint64
	}{
		"honest":  {(*unmapper).clear, 0},
		"ignores": {func(*unmapper, uint64, uint64) error { return nil }, blocks},
		"refuses": {func(*unmapper, uint64, uint64) error { return refused }, blocks},
		"only whole units": {func(u *unmapper, lba, n uint64) error {
			if from, to := roundUp(lba, unit), (lba+n)/unit*unit; from < to {
				return u.clear(from, to-from)
			}
			return nil
		}, blocks},
		"refuses long ones": {func(u *unmapper, lba, n uint64) error {
			if n == blocks {
				return refused
			}
			return u.clear(lba, n)
		}, blocks},
	} {
		t.Run(name, func(t *testing.T) {
			m := NewMemory(2*first+blocks, 512)
			u := &unmapper{MemorySession: m.Session("a")}
			u.thin = func(lba, n uint64) error { return c.thin(u, lba, n) }
			want := bytes.Repeat([]byte{7}, (2*first+blocks)*512)
			must(t, writeDurably(t.Context(), u, 0, want))
			d, err := NewDiskIO(u, Extent{first, blocks})
			must(t, err)
			var left int64 = -1
			must(t, Zero(t.Context(), d, func(done, total int64) { left = total - done }))
			m.Crash(func(uint64) bool { return false })
			clear(want[first*512:][:blocks*512])
			got := make([]byte, len(want))
			must(t, u.Read(t.Context(), 0, got))
			if !bytes.Equal(got, want) || u.plain != c.plain || left != 0 {
				t.Errorf("content is right: %t; %d blocks were zeroed plainly, want %d; %d bytes are left",
					bytes.Equal(got, want), u.plain, c.plain, left)
			}
		})
	}
}

// TestZeroThinGivesWay: the zeros of a cancelled job are durable, since the next one skips them.
func TestZeroThinGivesWay(t *testing.T) {
	const blocks = 8192
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	m := NewMemory(blocks, 512)
	u := &unmapper{MemorySession: m.Session("a")}
	u.thin = func(lba, n uint64) error {
		if n == blocks {
			cancel()
		}
		return u.clear(lba, n)
	}
	p := bytes.Repeat([]byte{7}, blocks*512)
	must(t, writeDurably(ctx, u, 0, p))
	d, err := NewDiskIO(u, Extent{Blocks: blocks})
	must(t, err)
	if err := Zero(ctx, d, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("the job ends with %v", err)
	}
	m.Crash(func(uint64) bool { return false })
	if must(t, u.Read(t.Context(), 0, p)); !isZero(p) {
		t.Error("old data are back after a power cut")
	}
}
