package vmproc

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/warden"
)

// withAES is a host's process whose processor has AES, and no AVX.
func withAES(t *testing.T) *Process {
	p := guarded(t, warden.Config{Host: &hostcfg.Config{Name: "b", Peer: &hostcfg.Peer{Name: "a", Key: "its key"}}})
	p.own = good
	p.def, p.leaves = volume.Definition{Name: "db", MemoryMiB: 64}, []kvm.CPUID{{Function: 1, ECX: 1 << 25}}
	p.peer.Store(&peerLink{cfg: p.host.Peer})
	return p
}

func TestProcessorAtBoot(t *testing.T) {
	p := withAES(t)
	if got, err := p.processor(p.def); err != nil || got == nil || len(got.Names()) > 0 {
		t.Errorf("by default: %+v, %v", got, err)
	}
	if got, err := p.processor(volume.Definition{CPU: volume.CPUV2}); err != nil || !slices.Equal(got.Names(), []string{"aes"}) {
		t.Errorf("%+v, %v", got, err)
	}
	if _, err := p.processor(volume.Definition{CPU: volume.CPUV3}); !errors.Is(err, driver.ErrUnbootable) || !strings.Contains(err.Error(), "avx2") {
		t.Errorf("without AVX2: %v", err)
	}
}

// TestProcessorArrives: a host takes a guest whose features it has, whatever its microcode is.
func TestProcessorArrives(t *testing.T) {
	p := withAES(t)
	b := wire.SeedBegin{Memory: 64 << 20, Host: good}
	b.Host.Microcode = "0xa0011ff"
	for _, b.Features = range [][]string{nil, {"aes"}} {
		if line := p.unfit(b); line != "" {
			t.Errorf("%v: %s", b.Features, line)
		}
	}
	b.Features = []string{"aes", "md_clear"}
	if line := p.unfit(b); !strings.Contains(line, "processor lacks md_clear;") {
		t.Errorf("%v: %q", b.Features, line)
	}
	for _, peer := range []wire.Traits{good, b.Host, b.Host} {
		p.tellMicrocode(peer)
	}
	if told := p.news.list(); len(told) != 1 || told[0].Reason != api.ReasonMicrocodeDiffers || !strings.Contains(told[0].What, "0xa0011d5 here, 0xa0011ff there") {
		t.Errorf("%+v", told)
	}
	if b.Host.Machine = machine.OwnFirmware; processorOf(b) != nil {
		t.Error("a guest of the release before gets another processor")
	}
}

// TestMissedPoint: a guest whose secondary has missed a point is stopped at traps from then on. An event says so, and no divergence is counted.
func TestMissedPoint(t *testing.T) {
	g := &guest{p: &Process{}}
	for _, c := range []struct {
		kind string
		want bool
	}{{"memory", true}, {machine.MissedPoint, false}, {"memory", false}} {
		miscounted := g.miscounted("b", wire.Divergence{Kind: c.kind})
		if miscounted != (c.kind == machine.MissedPoint) || g.makesPoints(true) != c.want || g.makesPoints(false) {
			t.Errorf("after %q: miscounted %v, points %v", c.kind, miscounted, g.makesPoints(true))
		}
	}
	if told := g.p.news.list(); len(told) != 1 || told[0].Reason != api.ReasonPointMissed || g.p.news.diverged != 0 {
		t.Errorf("%+v", told)
	}
}

// Both copies must end their epochs alike, and a host of an earlier release knows only short ones.
func TestLongEpochsComeWithVersion5(t *testing.T) {
	for _, c := range []struct {
		offloads bool
		disks    int
		want     bool
	}{{true, 1, true}, {false, 1, false}, {true, board.MaxDisks, false}} {
		made := machine.Config{Board: board.Config{Offloads: c.offloads, Disks: make([]board.Disk, c.disks)}}
		if g := (&Process{life: t.Context()}).surround(&guest{made: made}); g.rim.disks.LongEpochs != c.want {
			t.Errorf("%+v", c)
		}
	}
}

// TestHardwareBesideUnknownPartner: a partner that has told nothing yet may run 0.2.0.
func TestHardwareBesideUnknownPartner(t *testing.T) {
	p := withAES(t)
	if hw, err := p.hardware(t.Context(), p.def); err != nil || !hw.offloads || hw.complete {
		t.Errorf("%+v, %v", hw, err)
	}
}
