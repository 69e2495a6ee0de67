package guestagent

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// fake is a guest with two file systems. It outlives the hosts that it runs on. Use it in a bubble.
type fake struct {
	t        *testing.T
	requests chan []byte

	mu      sync.Mutex
	host    *Agents
	kill    context.CancelFunc
	open    bool // qemu-guest-agent runs
	duet    bool // Duet's agent runs
	deaf    bool // vsock has a driver, and connecting times out
	note    bool // the device's
	frozen  bool
	refuses int               // inputs
	mute    bool              // output waits for the volume for ever
	takes   time.Duration     // a freeze
	replies map[string]string // in place of a command's work
	got     []string
}

func newFake(t *testing.T, change func(*fake)) *fake {
	f := &fake{t: t, requests: make(chan []byte, 1000), open: true}
	if change != nil {
		change(f)
	}
	f.goLive()
	go func() {
		for {
			select {
			case <-t.Context().Done():
				return
			case request := <-f.requests:
				f.serveQEMU(request)
			}
		}
	}()
	return f
}

func (f *fake) with(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

// goLive ends the present host, and has a new one continue with the device's state.
func (f *fake) goLive() *Agents {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.kill != nil {
		f.kill()
	}
	life, kill := context.WithCancel(f.t.Context())
	f.host, f.kill = New(life, Config{
		Send: func(request []byte, frozen bool) (taken bool) {
			f.with(func() {
				if f.refuses--; f.refuses < 0 && life.Err() == nil {
					f.note, taken = frozen, true
					f.requests <- request
				}
			})
			return taken
		},
		Dial:     func(ctx context.Context, _ uint32) (net.Conn, error) { return f.dial(ctx, life) },
		HasVsock: func(context.Context) bool { return f.duet || f.deaf },
	}), kill
	f.host.Start(f.open, f.note)
	return f.host
}

func (f *fake) output(s string) {
	var host *Agents
	var mute bool
	if f.with(func() { host, mute = f.host, f.mute }); !mute {
		host.Received([]byte(s))
	}
}

func (f *fake) serveQEMU(request []byte) {
	for line := range bytes.Lines(request) {
		if line[0] == delimiter {
			f.output(`{"error": {"class": "GenericError", "desc": "JSON parse error, stray '\uFFFD'"}}` + "\n")
			line = line[1:]
		}
		if reply := f.execute(line); reply != "" {
			f.output(reply + "\n")
		}
	}
}

func (f *fake) dial(ctx, life context.Context) (net.Conn, error) {
	if f.deaf {
		<-ctx.Done()
	}
	if !f.duet {
		return nil, errors.New("refused")
	}
	host, guest := net.Pipe()
	context.AfterFunc(life, func() { guest.Close() })
	go func() {
		froze := false
		for lines := bufio.NewScanner(guest); lines.Scan(); {
			froze = froze || strings.Contains(lines.Text(), "freeze")
			fmt.Fprintln(guest, f.execute(lines.Bytes()))
		}
		f.with(func() { f.frozen = f.frozen && !froze })
	}()
	return host, nil
}

// execute has the commands of both agents.
func (f *fake) execute(line []byte) string {
	var r struct {
		Execute   string
		Arguments struct{ ID int64 }
	}
	if err := json.Unmarshal(line, &r); err != nil {
		f.t.Errorf("request %q: %v", line, err)
	}
	if r.Execute == "guest-sync-delimited" {
		return fmt.Sprintf("\xff{\"return\": %d}", r.Arguments.ID)
	}
	command := strings.TrimPrefix(r.Execute, "guest-fsfreeze-")
	if command == "freeze" {
		time.Sleep(f.takes)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.got = append(f.got, r.Execute)
	if reply, ok := f.replies[r.Execute]; ok {
		return reply
	}
	was := f.frozen
	switch command {
	case "status":
		return map[bool]string{true: `{"return": "frozen"}`, false: `{"return": "thawed"}`}[was]
	case "freeze", "thaw":
		f.frozen = command == "freeze"
		return map[bool]string{true: `{"return": 2}`, false: `{"return": 0}`}[was != f.frozen]
	case "guest-shutdown":
		return ""
	}
	return `{"return": {}}`
}

// is checks the guest once all goroutines wait.
func (f *fake) is(frozen bool) {
	f.t.Helper()
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.frozen != frozen {
		f.t.Errorf("frozen: %t after %v", f.frozen, f.got)
	}
}

// settled checks that the guest ends up thawed, and is then left alone, also by the next host.
func (f *fake) settled() {
	f.t.Helper()
	time.Sleep(10 * time.Minute)
	f.is(false)
	f.with(func() { f.got = nil })
	f.goLive()
	time.Sleep(time.Hour)
	if got := f.commands(); got != "" {
		f.t.Errorf("a thawed guest still gets %s", got)
	}
}

func (f *fake) commands() (got string) {
	f.with(func() { got = strings.Join(f.got, " ") })
	return got
}
