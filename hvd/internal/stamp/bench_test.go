package stamp

import (
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/writecache"
	"github.com/duet-ft/duet/image/target"
)

// BenchmarkCommitCost has a guest commit random blocks of 8 KiB to istgt as fast as it can. A
// comparison of two rates couldn't resolve one percent, so it reports an upper bound: the guest
// stands still while both replicas' guards work, which the product doesn't. The samples cost
// what a write cache takes more than one that keeps none. The goal for the sum is under 1 %.
func BenchmarkCommitCost(b *testing.B) {
	const size, rounds, commitBytes = 64 << 20, 5, 8 << 10
	ctx := b.Context()
	nas, err := target.Start(ctx, target.Config{Dir: b.TempDir(), Size: size})
	if err != nil {
		b.Fatal(err)
	}
	defer nas.Stop()
	s, err := iscsi.Dial(ctx, iscsi.Config{Portal: nas.Portal(), Target: nas.IQN(), LUN: uint64(nas.LUN()), Initiator: "iqn.2027-01.example:bench"})
	if err != nil {
		b.Fatal(err)
	}
	defer s.Close()
	var cache, plain writecache.Cache
	var commits uint64
	guard := func(role pair.Role) Guard {
		return Guard{
			Memory: NewMemory(Proof{}), Store: Store{Blocks: s, BlockSize: 512, Stamps: stampsAt, Era: eraAt}, Run: 1,
			Replica: func() Replica { return Replica{Role: role, Progress: commits, Samples: cache.Samples} },
			Now:     time.Now, Stamping: new(sync.Mutex),
		}
	}
	primary, secondary, data := guard(pair.Primary), guard(pair.Secondary), make([]byte, commitBytes)
	var stamping, sampling time.Duration
	for b.Loop() {
		for range rounds {
			for begun := time.Now(); time.Since(begun) < Every; commits++ {
				sector := (diskAt + rand.Uint64N(size/commitBytes-diskAt)) * commitBytes / 512
				cache.Write(0, sector, data)
				plain.Write(0, sector, data)
				plain.Bypassed()
				if err := errors.Join(s.Write(ctx, sector, data), s.Sync(ctx)); err != nil {
					b.Fatal(err)
				}
				if commits%2 == 0 { // whichever comes first finds the code cold
					sampling += timeFlush(&cache) - timeFlush(&plain)
				} else {
					sampling += -timeFlush(&plain) + timeFlush(&cache)
				}
			}
			begun := time.Now()
			if err := errors.Join(primary.Tick(ctx), secondary.Tick(ctx)); err != nil {
				b.Fatal(err)
			}
			stamping += time.Since(begun)
		}
	}
	b.ReportMetric(float64(commits)/b.Elapsed().Seconds(), "commits/s")
	b.ReportMetric(100*stamping.Seconds()/b.Elapsed().Seconds(), "%stamps")
	b.ReportMetric(100*sampling.Seconds()/b.Elapsed().Seconds(), "%samples")
}

func timeFlush(c *writecache.Cache) time.Duration {
	begun := time.Now()
	c.Trim(c.Flush())
	return time.Since(begun)
}
