package selftest

import (
	"fmt"
	"hash/crc32"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/mem"
)

func summed(line string) string {
	return fmt.Sprintf("%08x %s\r\n", crc32.ChecksumIEEE([]byte(line)), line)
}

// TestClockFinding has a guest of 2 GHz tell the time after 1 s, and after 10 s.
func TestClockFinding(t *testing.T) {
	for _, c := range []struct {
		tsc, clock uint64
		grade      api.Grade
		says       string
	}{
		{20e9, 10e9, api.Fine, "scaled from 3000 to 2000 MHz"},
		{10e9 + 2e6, 5e9, api.Fine, "1.000 ms apart"},
		{2e9 + 1, 1e9 - 5, api.Broken, "kvmclock went back by 5ns"},
		{2e9 - 7, 1e9 + 1, api.Broken, "TSC went back by 7"},
		{24e9, 12e9, api.Broken, "shows 12s after 10s"},
		{29e9, 10e9, api.Broken, "4.5s apart"},
	} {
		g := &smpGuest{moves: 2, hostKHz: 3e6, readings: readings{khz: 2e6, cpus: make([]reading, 1)}}
		g.processors.TSCKHz = 2e6
		g.readings.take(summed("cpu 0 2000000000 1000000000"), time.Second)
		g.readings.take(summed(fmt.Sprint("cpu 0 ", c.tsc, c.clock)), 10*time.Second)
		if f := g.findings()[2]; f.What != api.TestClock || f.Grade != c.grade || !strings.Contains(f.Line, c.says) {
			t.Errorf("%+v: %+v", c, f)
		}
	}
}

func TestRoundNeedsEachCPU(t *testing.T) {
	r := readings{khz: 1e6, cpus: make([]reading, 2)}
	r.forgetLag()
	torn := strings.Replace(summed("cpu 1 33 33"), " 33", " 3", 1)
	for i, line := range []string{summed("cpu 0 10 10"), summed("cpu 0 20 20"), torn, summed("cpu 1 40 40"), summed("cpu 1 50 50")} {
		if r.take(line, time.Duration(15+20*i)) != (i == 3) || r.wrong != nil || r.behind != 5 {
			t.Errorf("after %q: %+v", line, r)
		}
	}
}

func TestVulnerabilities(t *testing.T) {
	var r readings
	for _, v := range []string{"l1tf: Not affected", "meltdown: Mitigation: PTI", "mds: Vulnerable: no microcode"} {
		r.take(summed("vulnerability "+v), 0)
	}
	if f := r.vulnerable(); !strings.Contains(f.Line, "1 of 3; mitigated: meltdown; vulnerable or unknown: mds\nl1tf: Not affected\n") {
		t.Error(f.Line)
	}
}

func FuzzReadings(f *testing.F) {
	f.Add("cpu 1 2 3")
	f.Add("cpu 2 2 -3")
	f.Fuzz(func(t *testing.T, line string) {
		if r := (readings{khz: 1, cpus: make([]reading, 2)}); r.take(summed(line), 0) {
			t.Error("one line is a round of two CPUs")
		}
	})
}

func TestShapeFitsHost(t *testing.T) {
	const kernel = 256 << 20
	for free := uint64(512 << 20); free < 300<<30; free += 256 << 20 {
		for _, dedicated := range []bool{false, true} {
			s := shapeFor(64, free, dedicated, false)
			takes := 2 * min(s.memory, s.fill+kernel)
			if s.populate {
				takes = 2 * s.memory
			}
			if takes > free || !dedicated && takes > 2<<30 || s.cpus != 8 || free >= 2<<30 && s.memory <= mem.LowMax {
				t.Fatalf("%d MiB free: %+v", free>>20, s)
			}
		}
	}
}
