package vm

import (
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/boot/ovmf"
	"github.com/duet-ft/duet/hvd/internal/smp"
)

var (
	guestCPUs = flag.Int("guest.cpus", 4, "the processors of guests that take checkpoints")
	compared  = flag.Uint64("compared", 100, "TestSMPDebian: after how many checkpoints all memory is compared")
)

func loadKernel(image *boot.Image, cmdline string) func(*smp.Machine) error {
	return func(m *smp.Machine) error {
		entry, err := boot.Load(m.Memory, image, boot.Options{CPUs: m.Processors.Count, Quiet: !*loud, Cmdline: cmdline})
		if err != nil {
			return err
		}
		return m.Boot(entry)
	}
}

// moveUntil moves a guest between its copies in both ways, until done. It gets little time while its
// memory is compared, so after each failover its processors work alone for a while.
func (p *smpPair) moveUntil(each uint64, alone time.Duration, done func() bool) {
	p.t.Helper()
	moves := 0
	for ; !done() || moves == 0; moves += 3 {
		p.protect()
		for _, move := range []func(){p.switchOver, p.switchOver, p.failOver} {
			p.checkpoints(each)
			move()
		}
		p.until("work", func() bool { return p.primary.Load().e.Stats.ThreadTime() >= alone || done() })
	}
	p.t.Logf("%d switchovers and failovers, %d checkpoints", moves, p.compared)
}

// TestSMPSmallGuest moves a guest from its first instruction on, so also while it starts its other
// processors. It checks its own memory and disk, and all memory is compared after each checkpoint.
func TestSMPSmallGuest(t *testing.T) { moveSmallGuest(t, 2, 0) }

// TestSMPLongLog is the same with logs that are long enough for pages to become hot and cold again.
func TestSMPLongLog(t *testing.T) { moveSmallGuest(t, 170, 1000) }

// moveSmallGuest moves it after each so many checkpoints, until it has worked and taken at least so many.
func moveSmallGuest(t *testing.T, each, least uint64) {
	made := guestConfig(t)
	made.MemoryBytes = exerciseMemory
	kernel, errKernel := os.ReadFile(exerciseKernel)
	initrd, errInitrd := os.ReadFile(exerciseInitrd)
	if err := errors.Join(errKernel, errInitrd); err != nil {
		t.Fatal(err)
	}
	image := &boot.Image{Kernel: kernel, Initrd: initrd, Root: "root=/dev/ram0"}
	p := newSMPPair(t, made, *guestCPUs, true, func(m *smp.Machine) error {
		// This kernel has no kvmclock, and can't measure its counter on an emulated host.
		return loadKernel(image, fmt.Sprint("loglevel=4 tsc=reliable tsc_early_khz=", m.Processors.TSCKHz))(m)
	})
	console := func() string {
		p.world.mu.Lock()
		defer p.world.mu.Unlock()
		return string(p.world.console)
	}
	if least > 0 { // under load, and not while it boots
		p.until("work", func() bool { return strings.Contains(console(), "\nround ") })
	}
	p.moveUntil(each, time.Second, func() bool {
		if text := console(); strings.Contains(text, "panic -") || strings.Contains(text, "exercise:") {
			p.check(errors.New("the guest has failed"))
		}
		return p.compared >= least && strings.Count(console(), "\ndisk ") >= 3 && strings.Contains(console(), "\nround ")
	})
	// A failover may lose output, but nothing is said twice.
	last := 0
	for _, m := range regexp.MustCompile(`(?m)^round (\d+) \w+\r?$`).FindAllStringSubmatch(console(), -1) {
		n, _ := strconv.Atoi(m[1])
		if n == last && n > 0 {
			t.Errorf("round %d comes twice", n)
		}
		last = n
	}
	if strings.Contains(console(), "failed to report alive") {
		p.check(errors.New("a processor didn't start"))
	}
}

// TestSMPFirmware moves UEFI firmware while it starts all processors and looks for something to boot.
func TestSMPFirmware(t *testing.T) {
	made := guestConfig(t)
	made.MemoryBytes = 128 << 20
	made.FlashBytes, made.Board.Firmware = boot.FlashBytes, boot.FirmwareFilesFor(*guestCPUs, made.MemoryBytes, [16]byte{1}, made.Board.Disks)
	p := newSMPPair(t, made, *guestCPUs, true, func(m *smp.Machine) error {
		chip, err := ovmf.Flash()
		if err != nil {
			return err
		}
		return boot.LoadFirmware(m.Memory, chip, nil)
	})
	p.moveUntil(2, 2*time.Second, func() bool { return strings.Contains(p.world.from(0), "BdsDxe: ") })
}

// startDebian boots the guest's disk, and connects to its Redis.
func startDebian(t testing.TB, cpus int, compare bool) (*smpPair, *redis) {
	t.Helper()
	made := guestConfig(t)
	image, err := soakImage(*soakKernel)
	if err != nil {
		t.Fatal(err)
	}
	p := newSMPPair(t, made, cpus, compare, loadKernel(image, ""))
	p.world.openNetwork(t)
	t.Cleanup(p.world.close)
	var conn net.Conn
	p.until("Redis", func() bool {
		conn, err = net.DialTimeout("tcp", p.world.guest+":6379", 2*time.Second)
		return err == nil
	})
	t.Cleanup(func() { conn.Close() })
	return p, newRedis(conn)
}

// TestSMPDebian has a client count in Redis over one connection, and read the guest's time, while the
// guest is moved and all memory is compared after each checkpoint.
func TestSMPDebian(t *testing.T) {
	p, client := startDebian(t, *guestCPUs, true)
	sh, err := login(t.Context(), p.primary.Load().e, p.world)
	p.check(err)
	p.check(sh(fmt.Sprintf("test $(nproc) = %d && grep kvm-clock /sys/devices/system/clocksource/*/current_clocksource", *guestCPUs)))
	p.check(sh("! dmesg | grep 'Disabled fast string'"))
	t.Log("the guest has booted")
	var answers atomic.Uint64
	var stop atomic.Bool
	failed := make(chan error, 1)
	go func() {
		defer close(failed)
		for before := ""; !stop.Load(); answers.Add(1) {
			const script = "local t = redis.call('time') return redis.call('incr', 'n') .. string.format(' %s.%06d', t[1], t[2])"
			got, err := client.do("EVAL", script, "0")
			n, now, _ := strings.Cut(got, " ")
			if err != nil || n != fmt.Sprint(answers.Load()+1) || now < before {
				failed <- fmt.Errorf("answer %d is %q, and the time was %s: %v", answers.Load()+1, got, before, err)
				return
			}
			before = now
		}
	}()
	p.moveUntil(max(3, *compared/12), 0, func() bool {
		seen := answers.Load()
		p.until("an answer", func() bool { return answers.Load() > seen || len(failed) > 0 })
		return p.compared >= *compared || len(failed) > 0
	})
	stop.Store(true)
	p.check(<-failed)
	t.Logf("%d answers", answers.Load())
}

// BenchmarkSMPLog is the log of a guest that takes checkpoints. The goals are 16 KB for a lone GET,
// and 100 KB a second for an idle guest.
func BenchmarkSMPLog(b *testing.B) {
	p, client := startDebian(b, *guestCPUs, false)
	p.protect()
	stats := &p.primary.Load().e.Stats
	do := func(args ...string) {
		_, err := client.do(args...)
		p.check(err)
	}
	do("SET", "key", "value")
	for _, c := range []struct {
		name string
		do   func()
	}{{"idle", func() { p.checkpoints(5) }}, {"get", func() { do("GET", "key") }}} {
		b.Run(c.name, func(b *testing.B) {
			for range 10 { // until the cache has the pages
				c.do()
			}
			bytes, pages, count := stats.LogBytes.Load(), stats.Checkpoints.Pages.Load(), stats.Checkpoints.Count.Load()
			for b.Loop() {
				c.do()
			}
			bytes, pages, count = stats.LogBytes.Load()-bytes, stats.Checkpoints.Pages.Load()-pages, stats.Checkpoints.Count.Load()-count
			b.ReportMetric(float64(bytes)/float64(b.N), "log-B/op")
			b.ReportMetric(float64(bytes)/b.Elapsed().Seconds(), "log-B/s")
			b.ReportMetric(float64(bytes)/float64(count), "B/checkpoint")
			b.ReportMetric(float64(pages)/float64(count), "pages/checkpoint")
		})
	}
}
