package nativetest

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// TestBackupKeepsItsRateOnEmptyDisk counts what is read for a backup. The mirror takes UNMAP but
// reports no holes, and istgt does neither.
func TestBackupKeepsItsRateOnEmptyDisk(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	const limit, enough = api.DefaultRate / 10, 15 << 20
	for _, target := range []string{pairlab.Istgt, pairlab.Mirror} {
		t.Run(target, func(t *testing.T) {
			ctx, pair := startPair(t, pairlab.Config{
				Fast: true, Target: target, HostConfig: patient, Define: func(d *volume.Definition) { d.Disks[0].SizeBytes = 64 << 30 },
			})
			begun, before := time.Now(), readByVM(t, pair, "a")
			from, err := pair.API("a").ReadVM(ctx, pairlab.Guest, "", limit)
			check(t, err)
			defer from.Close()
			for got := 0; got < enough; {
				r, err := from.Next(ctx)
				check(t, err)
				got += r.Length
			}
			read := readByVM(t, pair, "a") - before
			// The first run of 1 MiB begins at once.
			if rate := (read/(1<<20) - 1) / time.Since(begun).Seconds(); read < enough || rate > 1.1*limit {
				t.Errorf("the VM's process has read %.0f bytes at %.1f MiB/s, with a limit of %d", read, rate, limit)
			}
		})
	}
}

// readByVM is how many bytes a host's one VM process has read, which is nearly all from the volume.
func readByVM(t testing.TB, pair *pairlab.Pair, host string) (n float64) {
	for pid, program := range pair.Host(host).Native().Programs() {
		if program == "VM" {
			counts, err := os.ReadFile(fmt.Sprint("/proc/", pid, "/io"))
			check(t, err, errorOf(fmt.Sscanf(string(counts), "rchar: %f", &n)))
		}
	}
	return n
}
