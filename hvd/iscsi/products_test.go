package iscsi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
)

// product is what a target's source says about reservations and the order of commands.
type product struct {
	name string
	port func(name string, isid [6]byte) string // as READ FULL STATUS prints it

	byName        bool // an initiator has one registration, whatever its sessions
	byActive      bool // who may write is kept for the initiator's name, as its newest registration or removal had it
	separate      bool // each session has a task set of its own
	aborts        bool // PREEMPT AND ABORT makes an end to what the victim has under way
	fragile       bool // it may end the target
	exclusive     bool // PERSISTENT RESERVE OUT waits for all writes
	forgets       bool // a restart ends registrations and reservation, and APTPL is refused
	failsRegister bool // REGISTER does its work, and reports an error
	capabilities  []byte
}

// products are the targets that can't be run in every test. Places are of Linux 6.12 (drivers/target), SCST 3.10 (scst/src, iscsi-scst/kernel) and
// FreeBSD 14 (sys/cam/ctl).
var products = []product{
	{
		// target_core_pr.c: core_scsi3_pr_seq_non_holder looks at the flag that __core_scsi3_add_registration sets in the initiator's entry for the
		// unit, target_scsi3_pr_reservation_check at 4 bytes of the holder's ISID; PREEMPT AND ABORT of one that isn't the holder aborts nothing.
		name: "LIO", port: portInBytes, byActive: true, fragile: true,
		capabilities: []byte{0, 8, 0x1d, 0x81, 0xea, 1, 0, 0},
	},
	{
		// target_core_fabric_lib.c, iscsi_get_pr_transport_id before Linux 5.9: the ISID follows the name's final zero.
		name: "LIO before Linux 5.9", port: portBehindName, byActive: true, fragile: true,
		capabilities: []byte{0, 8, 0x1d, 0x81, 0xea, 1, 0, 0},
	},
	{
		// target_core_pr.c, core_scsi3_update_and_write_aptpl: without /var/target/pr, "logical unit communication failure" behind the registration.
		name: "LIO without a folder for registrations", port: portInBytes, byActive: true, fragile: true, failsRegister: true,
		capabilities: []byte{0, 8, 0x1d, 0x80, 0xea, 1, 0, 0},
	},
	{
		// scst_vdisk.c, DEF_TST; iscsi.c, iscsi_get_initiator_port_transport_id; scst_pres.c, scst_pr_abort_reg.
		name: "SCST", port: portAsNumber, separate: true, aborts: true,
		capabilities: []byte{0, 8, 0x1d, 0xc1, 0xea, 1, 0, 0},
	},
	{
		// ctl.c, ctl_persistent_reserve_out: PREEMPT AND ABORT is PREEMPT, and APTPL an invalid field; ctl_ser_table.c: the row of writes blocks it.
		name: "ctl", port: portInBytes, exclusive: true, forgets: true,
		capabilities: []byte{0, 8, 0, 0xd0, 0xea, 1, 0, 0},
	},
	{
		// Arrays that tie registrations to a host, and not to its sessions. This follows their documents, since their source isn't public.
		name: "registrations by name", port: func(name string, _ [6]byte) string { return name }, byName: true, aborts: true,
		capabilities: []byte{0, 8, 0x11, 0x80, 0x20, 0, 0, 0},
	},
}

// pairOn is two hosts on a product: each with a session of its own, and one for each of two VMs.
type pairOn struct {
	t    *testing.T
	f    *fakeTarget
	unit *fakeUnit
	all  map[string]*Session // "a", "a:vm0" and so on
	at   map[string]uint64   // a block for each

	restarted atomic.Bool
}

func newPairOn(t *testing.T, p product) *pairOn {
	o := &pairOn{t: t, f: newFake(t), all: map[string]*Session{}, at: map[string]uint64{}}
	o.unit = o.f.behave(p)
	for _, host := range []string{"a", "b"} {
		for i, vm := range []string{"", ":vm0", ":vm1"} {
			cfg := o.f.config()
			cfg.Initiator, cfg.ISID, cfg.OwnName = "iqn.test:"+host+vm, [6]byte{0x80, 'D', 'T', 0, 0, byte(i)}, vm != ""
			cfg.OnReconnect = func(ctx context.Context, s *Session) error {
				if in, err := s.Registered(ctx); in || err != nil {
					return err
				}
				if host+vm == "a:vm0" { // the one that is fenced, as its arbiter block says
					if !o.restarted.Load() {
						return nil // the reservation alone has to keep it out
					}
					return ErrFenced
				}
				return s.Join(ctx)
			}
			o.at[host+vm] = uint64(10 + len(o.all))
			o.all[host+vm] = dialTest(t, cfg)
			mustDo(t, "join "+host+vm, o.all[host+vm].Join(t.Context()))
		}
	}
	return o
}

// write has a session write a value to its block.
func (o *pairOn) write(who string, value byte) error {
	return o.all[who].Write(o.t.Context(), o.at[who], bytes.Repeat([]byte{value}, 512))
}

func (o *pairOn) value(who string) byte {
	o.f.mu.Lock()
	defer o.f.mu.Unlock()
	return o.f.disk[o.at[who]*512]
}

// othersWrite expects that all write but one.
func (o *pairOn) othersWrite(fenced string, value byte) {
	o.t.Helper()
	for who := range o.all {
		if who == fenced {
			if err := o.write(who, value); !errors.Is(err, ErrReservationConflict) && !errors.Is(err, ErrClosed) && !errors.Is(err, ErrFenced) {
				o.t.Errorf("%s, which is fenced, writes: %v", who, err)
			}
		} else if err := o.write(who, value); err != nil {
			o.t.Errorf("%s: %v", who, err)
		}
	}
}

// TestProducts: on each product, a fence ends the writes of one VM on one host and nobody else's, whoever leaves or comes back, and the
// arbiter's command has one winner.
func TestProducts(t *testing.T) {
	for _, p := range products {
		t.Run(p.name, func(t *testing.T) {
			t.Parallel()
			o := newPairOn(t, p)
			o.othersWrite("", 1)
			o.race()
			o.fenceLate("a:vm0", "b:vm0")
			o.othersWrite("a:vm0", 3)
			for _, who := range []string{"a", "a:vm1", "b", "b:vm1"} {
				mustDo(t, "leave "+who, o.all[who].Leave(t.Context()))
			}
			if err := o.write("a:vm0", 4); !errors.Is(err, ErrReservationConflict) {
				t.Errorf("others have left, and who is fenced writes: %v", err)
			}
			for _, who := range []string{"a", "a:vm1", "b", "b:vm1"} {
				mustDo(t, "join "+who, o.all[who].Join(t.Context()))
			}
			o.othersWrite("a:vm0", 5)
			o.restarted.Store(true)
			o.unit.restart()
			o.othersWrite("a:vm0", 6)
			if got := o.value("a:vm0"); got > 2 {
				t.Errorf("write %d of the fenced VM has landed", got)
			}
		})
	}
}

// fenceLate fences a session whose write the target has taken and not executed, and another one, which it has yet to read.
func (o *pairOn) fenceLate(victim, by string) {
	o.t.Helper()
	n := 0
	name := "iqn.test:" + victim
	o.f.mu.Lock()
	o.unit.delay = func(x fakeNexus) fakeDelay {
		if x.name != name {
			return promptly
		}
		n++
		return map[bool]fakeDelay{true: taken, false: unread}[n == 1]
	}
	o.f.mu.Unlock()
	done := make(chan error, 2)
	for i := range 2 {
		go func() { done <- o.write(victim, 2) }()
		waitFor(o.t, func() bool { return o.unit.waiting() == i+1 })
	}
	mustDo(o.t, "fence", o.all[by].Fence(o.t.Context(), o.all[victim].Port()))
	mustDo(o.t, "write by who has fenced", o.all[by].Write(o.t.Context(), o.at[victim], bytes.Repeat([]byte{9}, 512)))
	o.f.mu.Lock()
	o.unit.delay = nil
	o.f.mu.Unlock()
	o.unit.late()
	if got := o.value(victim); got != 9 {
		o.t.Errorf("a write of the fenced session has landed behind the fence")
	}
	mustDo(o.t, "write", o.all[by].Write(o.t.Context(), o.at[victim], make([]byte, 512)))
	for range 2 {
		if err := <-done; err != nil && !errors.Is(err, ErrReservationConflict) {
			o.t.Errorf("the fenced session's write: %v", err)
		}
	}
}

// race has all sessions swap one block, which one of them does.
func (o *pairOn) race() {
	o.t.Helper()
	won := make(chan string, len(o.all))
	for who, s := range o.all {
		go func() {
			next := make([]byte, 512)
			copy(next, who)
			swapped, err := s.CompareAndWrite(o.t.Context(), 40, make([]byte, 512), next)
			if err != nil {
				o.t.Errorf("%s: %v", who, err)
			}
			if !swapped {
				who = ""
			}
			won <- who
		}()
	}
	winner, got := "", make([]byte, 512)
	for range o.all {
		if who := <-won; who != "" {
			if winner != "" {
				o.t.Errorf("both %s and %s have won", winner, who)
			}
			winner = who
		}
	}
	mustDo(o.t, "read", o.all["b"].Read(o.t.Context(), 40, got))
	if text := string(bytes.TrimRight(got, "\x00")); winner == "" || text != winner {
		o.t.Errorf("%q has won, and %q is on the block", winner, text)
	}
}

// TestProductFeatures: Features finds out which reservations a product has.
func TestProductFeatures(t *testing.T) {
	for _, p := range products {
		f := newFake(t)
		f.behave(p)
		s := dialTest(t, f.config())
		got, err := s.Features(t.Context())
		say := fmt.Sprint(got.Reservations, got.RegistrantsOnly, got.KeepsPowerless)
		want := fmt.Sprint(Yes, Yes, answerOf(!p.forgets))
		if err != nil || say != want {
			t.Errorf("%s: %v; %s, want %s", p.name, err, say, want)
		}
	}
}
