package selftest

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// readings are what the guest that takes checkpoints has printed: see appliance/hosttest/exercise.
type readings struct {
	khz             uint64 // of the guest's TSC
	cpus            []reading
	vulnerabilities []string
	wrong           error // the first fault of a clock

	// behind is the least by which kvmclock was behind the host's clock since forgetLag. The line
	// that took the shortest time to arrive says most.
	behind time.Duration
	// apart is by how much the TSC has run ahead of kvmclock since the first reading.
	apart time.Duration
	first reading
}

// reading is the last one of a CPU.
type reading struct {
	tsc   uint64
	clock time.Duration
	fresh bool // it has come in the present round
}

// maxVulnerabilities bounds the list. Linux 6.12 knows fewer than 20.
const maxVulnerabilities = 64

// take reads a line that began to arrive so long after the machine was made. It reports whether
// each CPU has now done another round.
func (r *readings) take(line string, at time.Duration) bool {
	sum, line, _ := strings.Cut(strings.TrimSpace(line), " ")
	if sum != fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(line))) {
		return false
	}
	if v, ok := strings.CutPrefix(line, "vulnerability "); ok && len(r.vulnerabilities) < maxVulnerabilities {
		r.vulnerabilities = append(r.vulnerabilities, v)
	}
	cpu, now := uint(0), reading{fresh: true}
	if _, err := fmt.Sscanf(line, "cpu %d %d %d", &cpu, &now.tsc, &now.clock); err != nil || cpu >= uint(len(r.cpus)) {
		return false
	}
	r.first = cmp.Or(r.first, now)
	ticks := float64(int64(now.tsc - r.first.tsc))
	r.apart = time.Duration(ticks*1e6/float64(r.khz)) - (now.clock - r.first.clock)
	r.behind = min(r.behind, at-now.clock)
	if err := r.judge(r.cpus[cpu], now, at); err != nil && r.wrong == nil {
		r.wrong = fmt.Errorf("on vCPU %d, %w", cpu, err)
	}
	r.cpus[cpu] = now
	if slices.ContainsFunc(r.cpus, func(c reading) bool { return !c.fresh }) {
		return false
	}
	for i := range r.cpus {
		r.cpus[i].fresh = false
	}
	return true
}

// judge doesn't mind a clock that is late: each move loses the time that its checkpoint travels.
func (r *readings) judge(before, now reading, at time.Duration) error {
	switch slack := at/100 + time.Second; { // a busy host may be held up between setting the two
	case now.clock <= before.clock:
		return fmt.Errorf("kvmclock went back by %v", before.clock-now.clock)
	case now.tsc <= before.tsc:
		return fmt.Errorf("the TSC went back by %d ticks", before.tsc-now.tsc)
	case now.clock > at+slack:
		return fmt.Errorf("kvmclock shows %v after %v", now.clock, at)
	case r.apart.Abs() > slack:
		return fmt.Errorf("the TSC and kvmclock are %v apart after %v", r.apart.Abs(), at)
	}
	return nil
}

func (r *readings) forgetLag() { r.behind = math.MaxInt64 }

// vulnerable names in its first line those that affect the guest. The other lines are Linux's.
func (r *readings) vulnerable() api.Finding {
	if len(r.vulnerabilities) == 0 {
		return broken(api.TestVulnerabilities, errors.New("the guest has listed none"))
	}
	var mitigated, open []string
	for _, v := range r.vulnerabilities {
		switch name, state, _ := strings.Cut(v, ": "); {
		case strings.Contains(state, "Mitigation"):
			mitigated = append(mitigated, name)
		case state != "Not affected":
			open = append(open, name)
		}
	}
	list := func(names []string) string { return cmp.Or(strings.Join(names, ", "), "none") }
	return fine(api.TestVulnerabilities, "the guest is immune to %d of %d; mitigated: %s; vulnerable or unknown: %s\n%s",
		len(r.vulnerabilities)-len(mitigated)-len(open), len(r.vulnerabilities), list(mitigated), list(open),
		strings.Join(r.vulnerabilities, "\n"))
}
