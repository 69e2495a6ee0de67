package guestagent

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// withHook returns the client of an agent whose hook for a command takes so long. qemu-ga runs it
// each time, frozen or not, and replies afterwards.
func withHook(t *testing.T, command string, takes time.Duration) (*Agents, *fake) {
	ctx, f, requests := t.Context(), &fake{t: t}, make(chan []byte, 10000)
	a := New(ctx, Config{Send: func(request []byte, _ bool) bool { requests <- request; return true }})
	serve := func(request []byte) {
		for line := range bytes.Lines(bytes.TrimPrefix(request, []byte{delimiter})) {
			reply := f.execute(line)
			if bytes.Contains(line, []byte(command)) {
				hook, cancel := context.WithTimeout(ctx, takes)
				<-hook.Done()
				cancel()
			}
			a.Received([]byte(reply + "\n"))
		}
	}
	go func() {
		for ctx.Err() == nil {
			select {
			case <-ctx.Done():
			case request := <-requests:
				serve(request)
			}
		}
	}()
	a.Start(true, false)
	return a, f
}

func TestSlowThawHook(t *testing.T) {
	for takes, confirmed := range map[time.Duration]bool{20 * time.Second: true, 150 * time.Second: true, 10 * time.Minute: false} {
		synctest.Test(t, func(t *testing.T) {
			a, f := withHook(t, "fsfreeze-thaw", takes)
			if unfrozen, _ := a.WhileFrozen(t.Context(), func(context.Context) error { return nil }); (unfrozen == nil) != confirmed {
				t.Errorf("with a hook of %v, the backup isn't frozen: %v", takes, unfrozen)
			}
			time.Sleep(time.Hour)
			if n, err := strings.Count(f.commands(), "thaw"), a.qemu.ping(t.Context()); n != 1 || err != nil {
				t.Errorf("an hour later the hook of %v has run %d times, and a ping gives: %v", takes, n, err)
			}
		})
	}
}

func TestSlowFreezeHookIsNoHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _ := withHook(t, "fsfreeze-freeze", 20*time.Minute)
		time.AfterFunc(5*time.Minute, func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := a.qemu.ping(ctx); err != nil {
				t.Error("a ping during the hook: ", err)
			}
		})
		if unfrozen, _ := a.WhileFrozen(t.Context(), func(context.Context) error { return nil }); unfrozen != nil {
			t.Error(unfrozen)
		}
	})
}
