package nativetest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/sparse"
	"github.com/duet-ft/duet/image/tier"
)

// TestReleasedMirror updates both hosts of a mirror and rolls them back, under a running guest.
// Each release leads the other, and takes the disk over from it. In the end a disk is put back to
// an image that the last release has left.
func TestReleasedMirror(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	current, err := program()
	check(t, err)
	last, dir := releasedProgram(t, "host"), t.TempDir()
	links := map[string]string{"a": filepath.Join(dir, "a"), "b": filepath.Join(dir, "b")}
	check(t, os.Symlink(last, links["a"]), os.Symlink(last, links["b"]))
	ctx, pair := startPair(t, pairlab.Config{Target: pairlab.Mirror, HostConfig: patient, HostNative: links})
	client, n := dial(ctx, t, pair.Dial), 0
	restart := func(host, release string, whileOff func() error) {
		t.Helper()
		check(t, errorOf(pair.WaitMirrored(ctx)), errorOf(pair.WaitProtected(ctx)), pair.Kill(host), whileOff())
		n++
		check(t, client.expect("INCR n", fmt.Sprint(":", n)), pair.Keep(ctx, fmt.Sprint("step-", n)))
		check(t, os.Remove(links[host]), os.Symlink(release, links[host]), pair.Restart(ctx, host), pair.CompareDisks(ctx))
	}
	nothing := func() error { return nil }
	image, disk := filepath.Join(dir, "image"), pair.Disks("b")[0].Path()
	restart("a", current, nothing)
	restart("b", last, func() error { return sparse.Copy(image, disk, 0o600) })
	restart("b", current, nothing)
	restart("a", last, nothing)
	restart("b", last, nothing)
	restart("a", current, nothing)
	restart("b", current, nothing)

	m, err := pair.Mirror(ctx, "a")
	check(t, err)
	alarms := func() (stale bool, resyncs, whole int) {
		for _, host := range pairlab.Names {
			log, err := os.ReadFile(pair.Host(host).ProgramsLog())
			check(t, err)
			stale = stale || strings.Contains(string(log), " is stale: ")
			for _, match := range regexp.MustCompile(`resync of host .: (\d+) bytes`).FindAllSubmatch(log, -1) {
				resyncs++
				if bytes, _ := strconv.ParseInt(string(match[1]), 10, 64); bytes >= m.Bytes {
					whole++
				}
			}
		}
		return stale, resyncs, whole
	}
	if stale, resyncs, whole := alarms(); stale || resyncs == 0 || whole > 0 || m.Witness != (api.MirrorWitness{Address: m.Witness.Address, OK: true}) {
		t.Fatalf("a stale disk: %t; %d of %d resyncs were whole; the witness: %+v", stale, whole, resyncs, m.Witness)
	}
	restart("b", current, func() error {
		old, err := os.ReadFile(image)
		check(t, err)
		return os.WriteFile(disk, old, 0o600)
	})
	if stale, _, whole := alarms(); !stale || whole == 0 {
		t.Errorf("after the put-back, a stale disk: %t; %d resyncs were whole", stale, whole)
	}
}
