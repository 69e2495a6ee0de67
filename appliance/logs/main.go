// Command logs keeps what the host's programs and its kernel print, over reboots and in a bounded place, and what a kernel said
// that died. It answers duet logs, and sends copies to a syslog server if host.json names one.
//
// # Place
//
// Supervised by gokrazy's init. It imports appliance/logs/ring and syslog, hvd/api, api/service, hostcfg and printed.
//
//	programs -> hvd/printed -> FIFO --+                        +--> GET /v1/logs, which follows if it is told to
//	/dev/kmsg ------------------------+--> ring, /perm/duet/logs --> syslog over TLS
//	/sys/fs/pstore (the firmware's) ------> /perm/duet/panics/TIME.txt --> GET /v1/logs/panics
//
// Nothing waits for this program: while it is down, lines wait in the FIFO and in the kernel.
//
// # Files
//
//	/perm/duet/logs/00 ...         see appliance/logs/ring
//	/perm/duet/logs-sent           number of the last line that the syslog server surely has, decimal
//	/perm/duet/panics/TIME.txt     what a kernel said last, by when it died; the newest ten
//	/run/duet-kernel-lines         number of the last kernel line that was read since the boot
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/google/renameio/v2"
	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/appliance/logs/ring"
	"github.com/duet-ft/duet/appliance/logs/syslog"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/service"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/printed"
)

const (
	kernelSeen = "/run/duet-kernel-lines"
	// sentEvery is how often it is noted how far the syslog server is: what a restart sends again.
	sentEvery = 10 * time.Minute
	// maxKernelLine is the longest record of /dev/kmsg, in bytes.
	maxKernelLine = 8 << 10
)

func main() {
	printed.Keep("logs")
	log.SetFlags(0)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, unix.SIGTERM)
	defer stop()
	dir := filepath.Dir(hostcfg.DefaultPath)
	s := &server{panics: panics{dir: filepath.Join(dir, "panics")}}
	s.ring = ring.Open(ring.Dir(filepath.Join(dir, "logs")), s.trouble)
	defer s.ring.Close()

	var all sync.WaitGroup
	all.Go(func() { s.collect() })
	all.Go(func() {
		service.Serve(ctx, service.Dir, "logs", s.handler(), func(err error) { log.Printf("duet logs doesn't work: %v", err) })
	})
	all.Go(func() { s.forward(ctx, hostcfg.DefaultPath, filepath.Join(dir, "logs-sent")) })
	go readPrinted(s.ring) // both end with the program
	go readKernel(s.ring)
	all.Wait()
}

// collect takes over what kernels said that died.
func (s *server) collect() {
	err := mountPstore()
	var found []api.Panic
	if err == nil {
		s.mu.Lock()
		found, err = s.panics.collect(pstoreDir)
		s.mu.Unlock()
	}
	if err != nil {
		log.Print(err)
	}
	for _, p := range found {
		s.ring.Add(api.LogLine{At: time.Now(), Program: api.LogKernel, Level: levelCritical, Text: fmt.Sprintf(
			"the kernel died at %s UTC: %s; duet logs --panics shows what it said", p.At.UTC().Format(time.DateTime), cause(p.Text))})
	}
}

// readPrinted reads what programs print.
func readPrinted(r *ring.Ring) {
	f, err := os.Open(printed.Lines)
	if err != nil {
		log.Printf("what programs print isn't kept: %v", err)
		return
	}
	defer f.Close()
	lines := bufio.NewScanner(f)
	for lines.Scan() {
		if l, ok := parseLine(lines.Bytes()); ok {
			r.Add(l)
		}
	}
	log.Fatalf("what programs print can't be read any more: %v", lines.Err()) // init never closes it, and starts this program anew
}

// readKernel reads what the kernel says, from its first line after the boot on.
func readKernel(r *ring.Ring) {
	f, err := os.Open("/dev/kmsg")
	if err != nil {
		log.Printf("what the kernel says isn't kept: %v", err)
		return
	}
	defer f.Close()
	text, _ := os.ReadFile(kernelSeen) // not there: nothing was read yet
	next, _ := strconv.ParseUint(string(text), 10, 64)
	buf := make([]byte, maxKernelLine)
	for {
		n, err := f.Read(buf)
		if errors.Is(err, unix.EPIPE) {
			continue // lines were overwritten; the next one is the oldest that is left
		}
		if err != nil {
			log.Printf("what the kernel says isn't kept any more: %v", err)
			return
		}
		k, ok := parseKernel(buf[:n])
		if !ok || k.seq < next {
			continue
		}
		next = k.seq + 1
		r.Add(api.LogLine{At: time.Now().Add(k.after - uptime()), Program: api.LogKernel, Level: k.level, Text: k.text})
		// It costs a line said twice if that fails.
		_ = os.WriteFile(kernelSeen, strconv.AppendUint(nil, next, 10), 0o600)
	}
}

// uptime is the time since the boot, by the clock of the kernel's lines.
func uptime() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &t); err != nil {
		return 0 // never: every kernel has it
	}
	return time.Duration(t.Nano())
}

// settingsEvery is how often host.json is read for another syslog server.
const settingsEvery = 3 * time.Second

// forward sends what is kept to the syslog server that the host.json at config names, until ctx
// ends.
func (s *server) forward(ctx context.Context, config, sentPath string) {
	named := func() hostcfg.Syslog {
		if cfg, err := hostcfg.Load(config); err == nil && cfg.Syslog != nil { // hvd says what is wrong with the file
			return *cfg.Syslog
		}
		return hostcfg.Syslog{}
	}
	for tick := time.Tick(settingsEvery); ctx.Err() == nil; {
		to := named()
		life, end := context.WithCancel(ctx)
		var sender sync.WaitGroup
		if to.Server != "" {
			sender.Go(func() { s.send(life, to, sentPath) })
		}
		for ctx.Err() == nil && named() == to {
			select {
			case <-ctx.Done():
			case <-tick:
			}
		}
		end()
		sender.Wait()
		s.mu.Lock()
		s.unsent = "" // which was about the last server
		s.mu.Unlock()
	}
}

// send sends what is kept to one server until ctx ends.
func (s *server) send(ctx context.Context, server hostcfg.Syslog, sentPath string) {
	name, _ := os.Hostname() // init has set it
	text, _ := os.ReadFile(sentPath)
	sent, _ := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64) // nothing: all is sent
	saved, last := time.Now(), sent
	save := func() {
		saved = time.Now()
		if err := renameio.WriteFile(sentPath, fmt.Appendln(nil, last), 0o600); err != nil {
			log.Printf("after a restart the syslog server gets lines twice: %v", err)
		}
	}
	to := syslog.Sender{
		Server: server.Server, Fingerprint: server.Fingerprint, Host: name, Lines: s.ring, Sent: sent, Report: s.sending,
		Settled: func(n uint64) {
			if last = n; time.Since(saved) > sentEvery {
				save()
			}
		},
	}
	to.Run(ctx)
	if last != sent {
		save()
	}
}
