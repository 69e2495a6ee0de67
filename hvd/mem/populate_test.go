package mem

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

// Populate leaves the kernel no right to gather pages later, and has tried for huge ones before.
func TestPopulateInHugePages(t *testing.T) {
	tries := func() string {
		stat, _ := os.ReadFile("/proc/vmstat") // a kernel without huge pages has neither line
		return fmt.Sprint(regexp.MustCompile(`thp_fault_(alloc|fallback) \d+`).FindAllString(string(stat), -1))
	}
	m, err := New(16 << 20)
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	before := tries()
	if err := m.Populate(); err != nil {
		t.Fatal(err)
	}
	if mode, err := os.ReadFile("/sys/kernel/mm/transparent_hugepage/enabled"); err != nil || strings.Contains(string(mode), "[never]") {
		return
	}
	maps, err := os.ReadFile("/proc/self/smaps")
	flags := regexp.MustCompile(`(?ms)^` + strings.TrimPrefix(fmt.Sprintf("%p", m.b), "0x") + `-.*?^VmFlags:(.*?)$`).FindSubmatch(maps)
	if err != nil || flags == nil || !strings.Contains(string(flags[1]), " nh") || tries() == before {
		t.Errorf("flags %q, %v; huge pages before %s, after %s", flags, err, before, tries())
	}
}

// BenchmarkAtSizePopulate allocates and frees a GiB, against a mapping that keeps huge pages.
func BenchmarkAtSizePopulate(b *testing.B) {
	for b.Loop() {
		best := [2][2]float64{{99, 99}, {99, 99}}
		for try := range 8 {
			m, err := New(1 << 30)
			if err != nil {
				b.Fatal(err)
			}
			populate := []func(){
				func() { err = m.Populate() },
				func() {
					if err = unix.Madvise(m.b, unix.MADV_HUGEPAGE); err == nil {
						err = unix.Madvise(m.b, unix.MADV_POPULATE_WRITE)
					}
				},
			}[try%2]
			took := &best[try%2]
			took[0] = min(took[0], tenfold.Thread(populate))
			took[1] = min(took[1], tenfold.Thread(func() { m.Close() }))
			if err != nil {
				b.Fatal(err)
			}
		}
		b.ReportMetric(best[0][0]/best[1][0], "x-huge-allocating")
		b.ReportMetric(best[0][1]/best[1][1], "x-huge-freeing")
		b.ReportMetric(best[0][0], "s/GiB")
	}
}
