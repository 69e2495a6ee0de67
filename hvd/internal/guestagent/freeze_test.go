package guestagent

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const blocked = `{"error": {"class": "CommandNotFound", "desc": "disabled"}}`

// withEither runs a test for each agent.
func withEither(t *testing.T, change func(*fake), test func(*testing.T, *fake)) {
	for _, agent := range []string{QEMU, Duet} {
		t.Run(agent, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFake(t, func(f *fake) {
					if f.open, f.duet = agent == QEMU, agent == Duet; change != nil {
						change(f)
					}
				})
				test(t, f)
				f.settled()
			})
		})
	}
}

// backup checks that do runs once, and that the note has a text; an empty one means frozen.
func (f *fake) backup(ctx context.Context, note string, do func()) {
	f.t.Helper()
	var host *Agents
	f.with(func() { host = f.host })
	result, runs := errors.New("the result of do"), 0
	unfrozen, err := host.WhileFrozen(ctx, func(context.Context) error {
		if runs++; do != nil {
			do()
		}
		return result
	})
	if runs != 1 || !errors.Is(err, result) || (note == "") != (unfrozen == nil) || !strings.Contains(fmt.Sprint(unfrozen), note) {
		f.t.Errorf("%d runs, %v; the note is %v, want %q", runs, err, unfrozen, note)
	}
}

func TestFreezeAndThaw(t *testing.T) {
	withEither(t, nil, func(t *testing.T, f *fake) {
		for range 2 {
			f.backup(t.Context(), "", func() { f.is(true) })
			f.is(false)
		}
	})
}

func TestFreezeIsBounded(t *testing.T) {
	withEither(t, nil, func(t *testing.T, f *fake) {
		f.backup(t.Context(), "thawed after 10s", func() {
			time.Sleep(10*time.Second - time.Nanosecond)
			f.is(true)
			time.Sleep(time.Nanosecond)
			f.is(false)
		})
	})
}

func TestLateFreezeIsThawed(t *testing.T) {
	withEither(t, func(f *fake) { f.takes = time.Hour + 5*time.Minute }, func(t *testing.T, f *fake) {
		f.backup(t.Context(), "no reply within 1", nil) // hour, or minute
		time.Sleep(time.Hour)
	})
}

// The request's context ends when a user cancels, or the daemon dies.
func TestCancelledFreezeIsThawed(t *testing.T) {
	withEither(t, func(f *fake) { f.takes = 3 * time.Second }, func(t *testing.T, f *fake) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		f.backup(ctx, "deadline", nil)
		time.Sleep(2 * time.Second)
		f.is(false)
		ctx, cancel = context.WithCancel(t.Context())
		f.backup(ctx, "", cancel)
		f.is(false)
	})
}

// A switchover and a failover are alike here: the old host sends nothing more.
func TestNewPrimaryThaws(t *testing.T) {
	withEither(t, nil, func(t *testing.T, f *fake) {
		f.backup(t.Context(), "didn't confirm the thaw", func() {
			f.is(true)
			f.goLive()
			f.is(false)
		})
	})
}

func TestNewPrimaryThawsAFreezeUnderWay(t *testing.T) {
	withEither(t, func(f *fake) { f.takes = time.Minute / 2 }, func(t *testing.T, f *fake) {
		time.AfterFunc(time.Second, func() {
			f.goLive()
			f.output("n\": 17}\n\xff{\"retu") // halves of replies to the former primary
		})
		f.backup(t.Context(), "-agent: ", nil) // cancelled, or its connection has closed first
	})
}

func TestEarlyThawIsNoticed(t *testing.T) {
	withEither(t, nil, func(t *testing.T, f *fake) {
		f.backup(t.Context(), "2 of 2 file systems were thawed too early", func() { f.with(func() { f.frozen = false }) })
	})
}

func TestOthersFreezeStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, func(f *fake) { f.frozen = true })
		f.backup(t.Context(), "somebody else has frozen", nil)
		f.goLive()
		time.Sleep(time.Hour)
		f.is(true)
	})
}

func TestThawIsRepeated(t *testing.T) {
	for name, trouble := range map[string]func(f *fake, on bool){
		"inputs are refused": func(f *fake, on bool) { f.with(func() { f.refuses = map[bool]int{true: 1 << 30}[on] }) },
		"the agent restarts": func(f *fake, on bool) { f.host.Opened(!on) },
		"the thaw fails": func(f *fake, on bool) {
			f.with(func() { f.replies = map[bool]map[string]string{true: {"guest-fsfreeze-thaw": `{"error": {}}`}}[on] })
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFake(t, nil)
				f.backup(t.Context(), "didn't confirm the thaw", func() { trouble(f, true) })
				time.Sleep(time.Minute)
				f.is(true)
				trouble(f, false)
				time.Sleep(retryEvery)
				f.is(false)
				f.settled()
			})
		})
	}
}

func TestThawNeedsNoReplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, nil)
		f.backup(t.Context(), "thawed after 10s", func() {
			f.with(func() { f.mute = true })
			time.Sleep(10 * time.Second)
			f.is(false)
		})
		f.with(func() { f.mute = false })
		f.settled()
	})
}

func TestWhyItIsNotFrozen(t *testing.T) {
	reply := func(command, reply string) func(*fake) {
		return func(f *fake) { f.replies = map[string]string{command: reply} }
	}
	const status, freeze, thaw = "guest-fsfreeze-status", "guest-fsfreeze-freeze", "guest-fsfreeze-thaw"
	const whole = status + " " + freeze + " " + thaw
	for name, c := range map[string]struct {
		change    func(*fake)
		note, got string
		waits     time.Duration
	}{
		"no agent":       {func(f *fake) { f.open = false }, "no guest agent answers", "", 0},
		"silent vsock":   {func(f *fake) { f.open, f.deaf = false, true }, "no guest agent answers", "", 2 * time.Second},
		"silent agent":   {func(f *fake) { f.mute = true }, "qemu-guest-agent: no reply within 15s", status, 15 * time.Second},
		"blocked":        {reply(freeze, blocked), `qemu-guest-agent: it says "disabled"`, status + " " + freeze, 0},
		"hook fails":     {reply(freeze, `{"error": {"desc": "a\n\u001b[2Jb"}}`), `it says "a  [2Jb"`, whole, 0},
		"nothing frozen": {reply(freeze, `{"return": 0}`), "no file system", whole, 0},
		"garbage":        {reply(freeze, `{"return": "`), "malformed", whole, 0},
		"flood":          {reply(freeze, strings.Repeat("x", 2*maxReply)), "too long", whole, 0},
		"older Duet":     {func(f *fake) { f.open, f.duet = false, true; reply("freeze", blocked)(f) }, "too old", "ping freeze", 0},
		"Duet steps in":  {func(f *fake) { f.duet = true; reply(freeze, blocked)(f) }, "", status + " " + freeze + " ping freeze thaw", 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, begun := newFake(t, c.change), time.Now()
				f.backup(t.Context(), c.note, nil)
				if synctest.Wait(); time.Since(begun) != c.waits || f.commands() != c.got {
					t.Errorf("it has waited for %v, and the guest got %q", time.Since(begun), f.commands())
				}
				f.settled()
			})
		})
	}
}
