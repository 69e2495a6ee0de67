package qemu

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestStall(t *testing.T) {
	s := time.Second
	var d stall
	if d.observe(0, 0, 0, true) {
		t.Error("stalled at once")
	}
	// An idle machine uses little CPU time, but some.
	for i := time.Duration(1); i < 100; i++ {
		if d.observe(i*s, i*10*time.Millisecond, 7, true) {
			t.Fatalf("an idle machine counts as stalled after %v", i*s)
		}
	}
	base := d
	stalled := 0
	for i := time.Duration(100); i < 200; i++ {
		if d.observe(i*s, 990*time.Millisecond, 7, true) {
			stalled++
		}
	}
	if stalled != 1 {
		t.Errorf("a stall was reported %d times, want once", stalled)
	}
	d = base
	for i := time.Duration(100); i < 200; i++ {
		if d.observe(i*s, 990*time.Millisecond, 7, false) {
			t.Fatal("a machine that was stopped on purpose counts as stalled")
		}
	}
	if d.observe(201*s, 990*time.Millisecond, 7, true) {
		t.Error("a machine counts as stalled just after it goes on")
	}
}

// TestRunnable: a process that sleeps has halted, and one that computes hasn't, whether it gets a processor or not.
func TestRunnable(t *testing.T) {
	for program, want := range map[string]bool{"exec sleep 1000": false, "while :; do :; done": true} {
		m := &Machine{cmd: exec.CommandContext(t.Context(), "sh", "-c", program)}
		if err := m.cmd.Start(); err != nil {
			t.Fatal(err)
		}
		for same := 0; same < 100 && t.Context().Err() == nil; same++ { // it has to begin first
			if m.runnable() != want {
				same = 0
			}
		}
		if err := m.cmd.Process.Kill(); err != nil {
			t.Error(err)
		}
		_ = m.cmd.Wait() // it was killed
	}
}

// answerQMP plays QEMU: it greets, sends an event, and answers each command.
func answerQMP(t *testing.T, path string) {
	t.Helper()
	ln, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			_, _ = io.WriteString(conn, `{"QMP": {"version": {}, "capabilities": []}}`+"\r\n")
			for dec := json.NewDecoder(conn); ; {
				var c struct{ Execute string }
				if dec.Decode(&c) != nil {
					break
				}
				answer := `{"event": "RESUME", "data": {}}` + "\r\n" + `{"return": {"status": "running"}}` + "\r\n"
				if c.Execute == "no-such" {
					answer = `{"error": {"class": "CommandNotFound", "desc": "The command no-such has not been found"}}` + "\r\n"
				}
				_, _ = io.WriteString(conn, answer)
			}
		}
	}()
}

func TestQMP(t *testing.T) {
	q := qmp{path: filepath.Join(t.TempDir(), "qmp")}
	if err := q.execute(context.Background(), "stop", nil, nil); err == nil {
		t.Error("no error without QEMU")
	}
	answerQMP(t, q.path)
	var status struct{ Status string }
	if err := q.execute(context.Background(), "query-status", nil, &status); err != nil || status.Status != "running" {
		t.Errorf("query-status: %+v, %v", status, err)
	}
	err := q.execute(context.Background(), "no-such", nil, nil)
	if err == nil || !strings.Contains(err.Error(), "CommandNotFound: The command no-such") {
		t.Errorf("unknown command: %v", err)
	}
	if err := q.execute(context.Background(), "cont", nil, nil); err != nil {
		t.Errorf("after an error: %v", err)
	}
}

func TestArguments(t *testing.T) {
	args, err := arguments(Config{
		Dir: t.TempDir(), MemoryMiB: 512, Disk: "/d.img", Kernel: "/vmlinuz", Cmdline: "ro",
		NICs: []NIC{{MAC: "52:54:00:00:00:01", Socket: "/n0"}, {MAC: "52:54:00:00:00:02", Socket: "/n1"}},
	}, "/qmp")
	if err != nil {
		t.Fatal(err)
	}
	if i := slices.Index(args, "-smp"); i < 0 || args[i+1] != "1" {
		t.Errorf("not one processor: %q", args)
	}
	for _, want := range []string{
		emulatedTSCRate() + " ro highres=off nohz=off no_timer_check",
		"stream,id=net1,server=off,addr.type=unix,addr.path=/n1",
		"virtio-net-pci,netdev=net0,mac=52:54:00:00:00:01,romfile=",
	} {
		if !slices.Contains(args, want) {
			t.Errorf("no argument %q in %q", want, args)
		}
	}
}

// TestFlipBits flips bits in this process: in mappings as large as wanted, also where two pieces meet, and nowhere else.
func TestFlipBits(t *testing.T) {
	const size, text = 300 << 20, // Go's own mappings are smaller
		"a text that is nowhere else"
	large, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Munmap(large)
	places := []int{5, flipPiece - 3, size - len(text)}
	for _, at := range places {
		copy(large[at:], text)
	}
	if n, err := flipBits(os.Getpid(), size, []byte(text)); err != nil || n != len(places) {
		t.Errorf("%d places, %v", n, err)
	}
	for _, at := range places {
		if got := string(large[at : at+len(text)]); got != "`"+text[1:] {
			t.Errorf("at %d: %q", at, got)
		}
	}
}
