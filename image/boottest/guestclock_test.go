package boottest

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"testing"
	"time"
)

// bracket encloses the time of this computer at which the guest's clock showed zero. If that clock
// loses time, the bracket moves later.
type bracket struct{ early, late time.Time }

// clockOrigin asks Redis for the time. Under emulated lockstep the agent takes seconds to answer,
// which would hide an error of that size.
func (p *trial) clockOrigin(t *testing.T) bracket {
	t.Helper()
	conn, err := p.dial(p.ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	defer context.AfterFunc(p.ctx, func() { conn.Close() })()
	asked := time.Now()
	var length string
	var seconds, micros time.Duration
	if _, err = io.WriteString(conn, "TIME\r\n"); err == nil {
		_, err = fmt.Fscan(bufio.NewReader(conn), &length, &length, &seconds, &length, &micros)
	}
	if err != nil {
		t.Fatal(err)
	}
	shown := seconds*time.Second + micros*time.Microsecond
	return bracket{asked.Add(-shown), time.Now().Add(-shown)}
}

// setClock measures the clock of an idle guest. Of several answers the earliest counts: the others
// were slower, or came while the guest still caught up with its timer.
func (p *trial) setClock(t *testing.T) bracket {
	t.Helper()
	best := p.clockOrigin(t)
	for range 20 {
		if b := p.clockOrigin(t); b.late.Before(best.late) {
			best = b
		}
	}
	return best
}

// keepsTime checks that within a minute the clock of the guest on a host is right to a second
// again, or that the status says how far it is behind.
func (p *trial) keepsTime(t *testing.T, host string, before bracket) {
	t.Helper()
	for begun := time.Now(); ; {
		now := p.clockOrigin(t)
		least, most := now.early.Sub(before.late), now.late.Sub(before.early)
		if (least < -time.Second || most > time.Second) && time.Since(begun) < time.Minute {
			continue
		}
		vm, err := p.look(host)
		if err != nil {
			t.Fatal(err)
		}
		told := time.Duration(vm.ClockBehindSeconds) * time.Second
		t.Logf("the guest's clock has lost between %v and %v; the status says %v", least, most, told)
		if least > told+time.Second || most < -time.Second {
			t.Error("the guest's clock is off by more than a second")
		}
		return
	}
}
