package vmsock

import (
	"math"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/internal/stamp"
	"github.com/duet-ft/duet/hvd/writecache"
)

var someProof = stamp.Proof{Era: 2, Mark: stamp.Mark{Number: 7, Run: math.MaxUint64, Time: time.Date(2027, 1, 4, 0, 0, 0, 1, time.UTC)}}

func TestLacksLine(t *testing.T) {
	largest := someProof
	largest.Samples = slices.Repeat([]writecache.Sample{{Sector: math.MaxUint64, Sums: slices.Repeat([]uint64{math.MaxUint64}, 16)}}, 4)
	line := LacksLine(largest)
	if got, ok := ParseLacks(line); !ok || !reflect.DeepEqual(got, largest) || len(line) > maxEventLine {
		t.Errorf("a line of %d bytes is read as %+v", len(line), got)
	}
	if _, ok := ParseLacks(TextLine(LacksLine(someProof))); ok {
		t.Error("a guest's text can stop all VMs")
	}
}

func TestProofFileFollowsNoLink(t *testing.T) {
	dir, other := t.TempDir(), filepath.Join(t.TempDir(), "other")
	if err := os.Symlink(other, filepath.Join(dir, proofName)); err != nil {
		t.Fatal(err)
	}
	if err := SaveProof(dir, someProof); err != nil || !reflect.DeepEqual(LoadProof(dir), someProof) {
		t.Errorf("%v, %+v", err, LoadProof(dir))
	}
	if _, err := os.Stat(other); err == nil {
		t.Error("the link was followed")
	}
}
