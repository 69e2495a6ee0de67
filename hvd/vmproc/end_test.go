package vmproc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/chipset"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
	"github.com/duet-ft/duet/hvd/volume"
)

// TestEachEndHasItsCause ends a guest in each way, and reads the record in the next process.
func TestEachEndHasItsCause(t *testing.T) {
	const reset, off = pair.ReasonGuestReset, pair.ReasonGuestShutdown
	for _, c := range []struct {
		err      error
		protocol api.Reason // what the driver makes of the result; empty: this replica has failed
		cause    api.Reason // of the record's last end
		stopping api.Reason // the cause in the protocol's event
	}{
		{lockstep.ErrPowerOff, off, "", off},
		{lockstep.ErrReset, reset, "", reset},
		{lockstep.ErrTripleFault, reset, api.ReasonTripleFault, api.ReasonTripleFault},
		{lockstep.ErrHalted, off, api.ReasonGuestHalted, api.ReasonGuestHalted},
		{lockstep.ErrKVM, "", api.ReasonKVMFailed, ""},
		{errors.New("broken"), "", pair.ReasonCopyCrashed, ""},
	} {
		dir := t.TempDir()
		p, g := next(t, dir, driver.Status{Role: pair.Alone})
		p.remember(func(r *api.GuestRecord) { r.Settled = true })
		g.rim.console.Output([]byte("one\r\ntwo\r\n"))
		var protocol api.Reason
		switch err := g.judgeEnd(fmt.Errorf("exit 7: %w", c.err)); {
		case errors.Is(err, lockstep.ErrReset):
			protocol = reset
		case errors.Is(err, lockstep.ErrPowerOff), errors.Is(err, lockstep.ErrStopped):
			protocol = off
		}
		stopping := p.heed(pair.Event{Reason: pair.ReasonStopping, CauseReason: protocol}).CauseReason
		later, _ := next(t, dir, driver.Status{Role: pair.Standby})
		if end := later.status().Record.LastEnd; protocol != c.protocol || end.Cause != c.cause || stopping != c.stopping {
			t.Errorf("%v: the protocol gets %q and reports %q; %+v", c.err, protocol, stopping, end)
		}
		events := p.news.list()
		if c.cause == "" && len(events) > 0 || c.cause != "" &&
			(told(p) != "guest-crashed/"+string(c.cause) || events[0].Values.Get("lines") != "one\ntwo") {
			t.Errorf("%v: %+v", c.err, events)
		}
	}
}

// TestKVMFailsOnAPrimary expects an event, but no end in the record, as the secondary takes over.
func TestKVMFailsOnAPrimary(t *testing.T) {
	p, g := next(t, t.TempDir(), driver.Status{Role: pair.Primary, Protected: true})
	g.rim.console.Output([]byte("one\r\n"))
	err := g.judgeEnd(lockstep.ErrKVM)
	if !errors.Is(err, lockstep.ErrKVM) || told(p) != "guest-crashed/kvm-failed" || p.news.list()[0].Values.Get("lines") != "one" {
		t.Errorf("%v, %+v", err, p.news.list())
	}
	if r := p.care.recorded(); r.Serial != 0 {
		t.Errorf("%+v", r)
	}
}

// TestNothingToBoot checks that a VM doesn't look shut down after a reboot that found no kernel.
func TestNothingToBoot(t *testing.T) {
	for start, want := range map[api.Reason]api.EndState{pair.ReasonGuestReset: api.EndOff, pair.ReasonUserAsks: ""} {
		p, _ := next(t, t.TempDir(), driver.Status{Role: pair.Alone})
		p.heed(pair.Event{Reason: pair.ReasonStarting, CauseReason: start})
		p.note(pair.ReasonGuestUnbootable, "no kernel")
		p.heed(pair.Event{Reason: pair.ReasonStopping, CauseReason: pair.ReasonGuestUnbootable})
		if end := p.care.recorded().LastEnd; end.State != want || (end.Line == "no kernel") != (want != "") {
			t.Errorf("after %s: %+v", start, end)
		}
	}
}

// TestPanickedGuestIsReset lets a guest do one thing for ten minutes after its panic.
func TestPanickedGuestIsReset(t *testing.T) {
	ticks := func(g *guest) { g.Stats.Ticks.Add(1); g.rim.deeds.Add(1) }
	writes := func(g *guest) { g.Stats.DiskWritten.Add(512) }
	const busy = 10 * time.Minute
	for name, c := range map[string]struct {
		event   byte
		does    func(*guest)
		resetAt time.Duration
	}{
		"a dead kernel answers pings":   {chipset.Panicked, ticks, upkeep.DumpPause},
		"Windows writes its dump":       {chipset.Panicked, writes, busy + upkeep.DumpPause},
		"kdump sends it to the network": {chipset.CrashLoaded, ticks, busy + upkeep.DumpPause},
	} {
		p, g := next(t, t.TempDir(), driver.Status{Role: pair.Primary})
		w := &watcher{p: p, see: g.see, end: g.end, restart: func(context.Context) bool { return true }}
		g.rim.say(board.Effect{Kind: board.Panic, Data: []byte{c.event}})
		var now time.Duration
		for ; now < 2*busy && !w.look(t.Context(), now); now += time.Second {
			if now < busy {
				c.does(g)
			}
		}
		s := api.VM{Live: true}
		if p.describeCare(&s, g); now != c.resetAt || told(p) != "guest-crashed/guest-panic" || s.NotUpReason != api.ReasonGuestPanic {
			t.Errorf("%s: reset after %v, want %v; %s; %+v", name, now, c.resetAt, told(p), s.VMState)
		}
	}
}

// TestPVPanicNeedsThePartner gives the device to a guest only if both hosts run version 7. The
// host to which the guest moves must make the same machine.
func TestPVPanicNeedsThePartner(t *testing.T) {
	for _, firmware := range []string{volume.BootBIOS, volume.BootFirmware} {
		p := withAES(t)
		p.def, p.leaves = defined(t, `, "boot": "`+firmware+`"`).def, xeon(1, 0)
		for _, version := range []int{machine.CompletePC, machine.PanicReports} {
			if err := hostcfg.StorePartner(wardenOf(p).HostConfig, *p.host.Peer, hostcfg.Abilities{Machine: version}); err != nil {
				t.Fatal(err)
			}
			hw, errHardware := p.hardware(t.Context(), p.def)
			here, errBoard := p.board(hw, p.def)
			if err := errors.Join(errHardware, errBoard); err != nil {
				t.Fatal(err)
			}
			described := slices.ContainsFunc(here.Firmware, func(f chipset.FirmwareFile) bool { return bytes.Contains(f.Data, []byte("QEMU0001")) })
			if got := (machine.Config{Board: here}).Version(); got != version || described != here.PVPanic {
				t.Errorf("%s beside version %d: version %d, in ACPI: %t", firmware, version, got, described)
			}
			arrived := hardwareOf(wire.SeedBegin{Host: wire.Traits{Machine: version}})
			arrived.processor = hw.processor
			if there, err := p.board(arrived, p.def); err != nil || there.PVPanic != here.PVPanic || !reflect.DeepEqual(there.Firmware, here.Firmware) {
				t.Errorf("%s of version %d differs on the other host: %v", firmware, version, err)
			}
		}
	}
}
