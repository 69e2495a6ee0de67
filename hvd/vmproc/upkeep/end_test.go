package upkeep

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

// TestEnded has each end of a guest whose boot went well, with an earlier end in its record.
func TestEnded(t *testing.T) {
	const (
		powerOff, reboot   = pair.ReasonGuestShutdown, pair.ReasonGuestReset
		halt, triple, hung = api.ReasonGuestHalted, api.ReasonTripleFault, api.ReasonGuestHung
	)
	for _, c := range []struct {
		end  End
		want string // the VM, the record's last end, and whether it is reported as a crash
	}{
		{End{Cause: powerOff}, "off: /"},
		{End{Cause: reboot}, "boots: earlier/restarted"},
		{End{Cause: triple}, "boots: triple-fault/restarted, crashed"},
		{End{Cause: halt}, "off: guest-halted/off, crashed"},
		{End{Cause: hung}, "boots: guest-hung/restarted"},
		{End{Cause: api.ReasonKVMFailed}, "boots: kvm-failed/restarted, crashed"},
		{End{Cause: pair.ReasonCopyCrashed}, "boots: copy-crashed/restarted, crashed"},
		{End{Cause: pair.ReasonGuestUnbootable}, "off: guest-unbootable/off"},
		{End{Cause: reboot, Panicked: true}, "boots: guest-panic/restarted, crashed"},
		{End{Cause: halt, Panicked: true}, "boots: guest-panic/restarted, crashed"},
		{End{Cause: hung, Panicked: true}, "boots: guest-panic/restarted, crashed"},
		{End{Cause: powerOff, Panicked: true}, "off: guest-panic/off, crashed"},
		{End{Cause: hung, Panicked: true, Leaving: true}, "off: guest-panic/off, crashed"},
	} {
		r := api.GuestRecord{Settled: true, LastEnd: api.GuestEnd{Cause: "earlier", State: api.EndRestarted}}
		c.end.Console = []byte("one\r\n\x1b[0;31mtwo\x1b[0m\r\n")
		o := Ended(&r, c.end)
		got := fmt.Sprintf("%s: %s/%s", map[bool]string{true: "off", false: "boots"}[o.Off], r.LastEnd.Cause, r.LastEnd.State)
		if o.Crashed {
			got += ", crashed"
		}
		if got != c.want || o.Failed || o.Off && r.Due {
			t.Errorf("%+v: %s, want %s; %+v", c.end, got, c.want, r)
		}
		if e := r.LastEnd; e.Cause == o.Cause && (e.Line != "two" || e.Console != "one\ntwo") {
			t.Errorf("%s: the console is %q, %q", e.Cause, e.Line, e.Console)
		}
	}
}

// TestPanicIsOneEnd follows a panic from its report, through a failover, to the next boot.
func TestPanicIsOneEnd(t *testing.T) {
	r, at := api.GuestRecord{Settled: true}, time.Unix(1e9, 0).UTC()
	if !Panicked(&r, End{At: at, Detail: "stop code 0x7b"}) || Panicked(&r, End{At: at.Add(time.Second)}) {
		t.Error("a panic isn't reported exactly once")
	}
	want := api.GuestEnd{At: at, Cause: api.ReasonGuestPanic, Line: "stop code 0x7b", State: api.EndRestarted}
	lost := r
	if Booted(&lost); lost.LastEnd != want {
		t.Errorf("after its host has failed: %+v", lost.LastEnd)
	}
	o := Ended(&r, End{Cause: pair.ReasonGuestReset, At: at.Add(time.Minute), Panicked: true})
	if Booted(&r); o.Crashed || r.LastEnd != want || r.EndedBy != "" {
		t.Errorf("after its reboot: %+v, %+v", o, r)
	}
}

func TestUserEndsTheReport(t *testing.T) {
	for _, user := range []func(*api.GuestRecord){Asked, Stopped} {
		r := api.GuestRecord{FailedBoots: Tries - 1}
		if o := Ended(&r, End{Cause: api.ReasonTripleFault}); !o.Off || !r.GivenUp || r.LastEnd.State != api.EndOff {
			t.Errorf("the last try: %+v, %+v", o, r)
		}
		if user(&r); r.GivenUp || r.LastEnd != (api.GuestEnd{}) {
			t.Errorf("after a user's start or stop: %+v", r)
		}
	}
}

// TestDumpIsNotCutOff has a guest panic, dump for an hour, and wait for its volume for another.
func TestDumpIsNotCutOff(t *testing.T) {
	const hour = 3600
	var w Watch
	var rec api.GuestRecord
	s := Sight{Panicked: true}
	for now := 1; now <= 3*hour; now++ {
		if now <= hour && now%50 == 0 {
			s.Signs++
		}
		s.Clock, s.Excused = time.Duration(now)*second, now > hour && now <= 2*hour
		if w.Look(s.Clock, Rules{}, s, &rec).Restart {
			if now != 2*hour+60 || rec.Settled {
				t.Errorf("it is reset after %d s: %+v", now, rec)
			}
			return
		}
	}
	t.Error("it is never reset")
}

// FuzzLastLines checks that whatever a guest prints fits into an event, as plain text.
func FuzzLastLines(f *testing.F) {
	for _, seed := range []string{"<", "\"\n", "a line\r\n", "\x1b[0m\xff\x00\n"} {
		f.Add(strings.Repeat(seed, 3000))
	}
	f.Fuzz(func(t *testing.T, console string) {
		lines := lastLines([]byte(console + "\nthe last one\r\n\r\n"))
		encoded, _ := json.Marshal(lines)
		odd := strings.ContainsFunc(lines, func(r rune) bool { return r != '\n' && (r < ' ' || r > '~') })
		if len(encoded) > maxLines || odd || !strings.HasSuffix(lines, "the last one") {
			t.Errorf("%d bytes: %s", len(encoded), encoded)
		}
	})
}
