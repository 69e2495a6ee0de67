package checkup

import (
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/fitness"
)

// fitness adds the error counts, and why the host is unfit. No line is Broken: such a host works.
func (f Facts) fitness(add adder) {
	if f.Unfit != "" {
		add("fitness", api.Missing, "unfit: %s", f.Unfit)
	}
	if len(f.Errors) == 0 {
		return
	}
	var counts []string
	sources := map[fitness.Kind]int{}
	for _, c := range f.Errors {
		sources[c.Kind]++
		if c.N > 0 {
			counts = append(counts, c.String())
		}
	}
	if len(counts) == 0 {
		counts = []string{"none"}
	}
	add("errors", api.Fine, "%s since the boot; memory controllers that report errors: %d, PCIe devices: %d",
		strings.Join(counts, ", "), sources[fitness.MemoryCorrected], sources[fitness.PCIeCorrected])
}
