package child

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// Pin restricts the calling thread to one of the processors that it may use, and so the
// processes that it starts.
func Pin(core int) error {
	var may, one unix.CPUSet
	if err := unix.SchedGetaffinity(0, &may); err != nil {
		return fmt.Errorf("reading the processors to use: %w", err)
	}
	left := core % may.Count()
	for cpu := 0; ; cpu++ {
		if !may.IsSet(cpu) {
			continue
		}
		if left == 0 {
			one.Set(cpu)
			return unix.SchedSetaffinity(0, &one)
		}
		left--
	}
}
