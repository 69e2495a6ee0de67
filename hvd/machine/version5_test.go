package machine

import (
	"bytes"
	_ "embed"
	"fmt"
	"testing"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/duet-ft/duet/ftlink/tenfold"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/vcpu"
)

func ofVersion(version int, gib uint64) Config {
	return Config{MemoryBytes: gib << 30, Processor: &vcpu.Processor{}, Board: board.Config{Offloads: version == WireSpeed, NoVsock: true}}
}

//go:embed testdata/version5.golden
var golden5 string

// TestVersionFive is TestVersion for each way to boot version 5, in lockstep and with checkpoints.
func TestVersionFive(t *testing.T) {
	direct, uefi := bothBoots(t)
	direct.Board.Offloads, direct.Board.Screen, uefi.Board.Offloads = true, true, true
	bios := uefi
	bios.FlashBytes, bios.Board.BIOS = boot.BIOSFlashBytes, true
	bios.Board.Firmware = boot.BIOSFiles(1, bios.MemoryBytes, [16]byte{1}, bios.Board.Disks)
	several := direct
	several.Board.CPUs = 2
	checkGolden(t, WireSpeed, golden5, "direct\n"+hardware(t, direct)+"UEFI\n"+hardware(t, uefi)+
		"BIOS\n"+hardware(t, bios)+"the board of checkpoints\n"+hardware(t, several))
}

// TestVersionWireSpeed is TestVersion for what version 5 adds, and for version 4 staying without.
func TestVersionWireSpeed(t *testing.T) {
	for version, want := range map[int]string{
		WholeProcessor: "features 20018020, cycles 50s 50s 50s",
		WireSpeed:      "features 200199a3, cycles 50s 2m8s 34m8s",
	} {
		memory, err := mem.New(1 << 20)
		if err != nil {
			t.Fatal(err)
		}
		defer memory.Close()
		c := ofVersion(version, 1)
		b, err := board.New(c.Board, memory)
		if err != nil {
			t.Fatal(err)
		}
		got := fmt.Sprintf("features %08x, cycles %v %v %v", b.MMIORead(0xfe000004+2<<14, 4),
			c.sweepCycle(), ofVersion(version, 16).sweepCycle(), ofVersion(version, 256).sweepCycle())
		if got != want || c.Version() != version || !Runs(version) {
			t.Errorf("version %d is %d, with %s; want %s", version, c.Version(), got, want)
		}
	}
}

func TestWindowHasTheSameRateAtAnySize(t *testing.T) {
	for _, gib := range []uint64{16, 64, 256, 1024} {
		var s Sweep
		pages := 0
		for tick := range uint64(250) {
			pages += s.share((tick+1)*4e6, int(gib<<18), ofVersion(WireSpeed, gib).sweepCycle())
		}
		if pages != sweepRate {
			t.Errorf("%d GiB: %d pages a second, want %d", gib, pages, sweepRate)
		}
	}
}

// Hosts of earlier releases hash an effect in one piece.
func TestLongEffectsKeepTheirFingerprint(t *testing.T) {
	m := &Machine{}
	for _, size := range []int{0, 512, 513, 1 << 20} {
		head, data := []byte("head"), bytes.Repeat([]byte{byte(size), 1, 2}, size)[:size]
		if m.hashOf(head, data, data) != xxh3.Hash(bytes.Join([][]byte{head, data, data}, nil)) {
			t.Errorf("another hash for %d bytes", size)
		}
	}
}

// BenchmarkAtSizeWindow moves the window for ten seconds of guest time. It is kept within one GiB
// that is filled, far more than any cache holds.
func BenchmarkAtSizeWindow(b *testing.B) {
	const filled, seconds = 1 << 18, 10
	for _, gib := range []uint64{16, 64, 256} {
		b.Run(fmt.Sprint(gib, "GiB"), func(b *testing.B) {
			memory, err := mem.New(gib << 30)
			if err != nil {
				b.Fatal(err)
			}
			defer memory.Close()
			tenfold.Fill(b, memory.Bytes()[:filled*mem.PageSize], "program")
			s, now, cycle := Sweep{xsave: true}, uint64(0), ofVersion(WireSpeed, gib).sweepCycle()
			for b.Loop() {
				took := tenfold.Best(tenfold.Thread, func() {
					for range 250 * seconds {
						now, s.Next = now+uint64(4*time.Millisecond), s.Next%(filled-sweepMost)
						s.move(now, memory, cycle)
					}
				})
				b.ReportMetric(100*took/seconds, "%thread")
			}
			b.ReportMetric(cycle.Seconds(), "cycle-s")
		})
	}
}
