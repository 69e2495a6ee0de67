package vmproc

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/chipset"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/volume"
)

// xeon has the leaves of a host with that IA32_ARCH_CAPABILITIES.
func xeon(model uint32, archCapabilities uint64) []kvm.CPUID {
	return []kvm.CPUID{
		{EBX: 0x756e6547},
		{Function: 1, EAX: model},
		{Function: 7, EDX: 1 << 29},
		{Function: 0x80000001, EDX: 1 << 29},
		{Function: 0x80000008, EAX: 46},
		kvm.ImmunitiesLeaf(archCapabilities),
	}
}

const noMeltdown, noMDS = 1, 1 << 5

// TestImmunitiesNeedThePartner: with either method, a guest gets those of both hosts, and none
// beside a host of 0.2.0.
func TestImmunitiesNeedThePartner(t *testing.T) {
	p := withAES(t)
	p.leaves = xeon(1, noMeltdown|noMDS)
	for version, want := range map[int]uint64{machine.WireSpeed: 0, machine.CompletePC: noMeltdown} {
		partner := hostcfg.Abilities{Machine: version, Features: smp.FeaturesOf(xeon(1, noMeltdown)).String()}
		if err := hostcfg.StorePartner(wardenOf(p).HostConfig, *p.host.Peer, partner); err != nil {
			t.Fatal(err)
		}
		for _, p.def.CPUs = range []int{1, 4} {
			hw, err := p.hardware(t.Context(), p.def)
			msr, _ := kvm.ArchCapabilities(hw.processor.Leaves(p.leaves))
			if err != nil || msr != want || hw.complete != (want != 0) || hw.complete != (hw.processor.Name != "") {
				t.Errorf("%d CPUs beside version %d: %+v, the MSR is %#x: %v", p.def.CPUs, version, hw, msr, err)
			}
		}
	}
}

// idleCores never run.
type idleCores struct{ smp.Cores }

func (c idleCores) NewCores(*mem.Memory, *smp.Processors) (smp.Cores, error) { return c, nil }
func (idleCores) Extension() smp.Extension                                   { return nil }
func (idleCores) CPU(int) smp.CPU                                            { return nil }
func (idleCores) Close() error                                               { return nil }

// TestVersionSixBootsAndMoves boots a guest, and offers it to hosts of other models.
func TestVersionSixBootsAndMoves(t *testing.T) {
	p := defined(t, `, "boot": "bios", "cpus": 2, "rtc": " asia/tokyo"`)
	p.cpus, p.leaves, p.own = idleCores{}, xeon(1, noMeltdown|noMDS), good
	p.peer.Store(&peerLink{})
	g, err := p.loadAs(t.Context(), p.def)
	if err != nil {
		t.Fatal(err)
	}
	defer g.Halt()
	g.board().PortOut(0x70, 1, 4)
	if bcd, want := g.board().PortIn(0x71, 1), g.board().Wall().UTC().Add(9*time.Hour).Hour(); int(bcd>>4*10+bcd&15) != want {
		t.Errorf("the RTC's hour is %x, want %d", bcd, want)
	}
	if !slices.ContainsFunc(g.made.Board.Firmware, func(f chipset.FirmwareFile) bool { return bytes.Contains(f.Data, []byte(p.def.UUID)) }) {
		t.Error("the firmware isn't told the serial number")
	}
	begin := g.Begin()
	p.leaves = xeon(2, noMeltdown)
	if line := p.unfit(begin); !strings.Contains(line, "lacks mds_no") {
		t.Errorf("a host that isn't immune says %q", line)
	}
	p.leaves = xeon(2, noMeltdown|noMDS)
	there, err := p.board(hardwareOf(begin), p.def)
	if line := p.unfit(begin); err != nil || line != "" || !there.Indirect || !reflect.DeepEqual(there.Firmware, g.made.Board.Firmware) {
		t.Errorf("the other host makes another machine: %q, %v", line, err)
	}
	begin.Host.Machine = machine.WireSpeed
	if there, err = p.board(hardwareOf(begin), p.def); err != nil || there.Indirect || reflect.DeepEqual(there.Firmware, g.made.Board.Firmware) {
		t.Errorf("a running guest of version 5 gets new hardware: %v", err)
	}
}

func TestRTCInDefinitions(t *testing.T) {
	for typed, version := range map[string]uint32{"utc": 1, "": 1, "america/new york": 7, "local": 0, "../x": 0} {
		def, err := volume.ParseDefinition([]byte(`{"rtc": "` + typed + `"}`))
		if errors.Is(err, volume.ErrInvalid) != (version == 0) || err == nil && def.Version() != version {
			t.Errorf("%q gives %q, of version %d: %v", typed, def.RTC, def.Version(), err)
		}
	}
}
