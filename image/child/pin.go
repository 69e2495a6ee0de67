package child

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// Processors returns the numbers of the processors that the calling thread may use, in ascending
// order. A core is an index into them.
func Processors() (cpus []int, _ error) {
	var may unix.CPUSet
	if err := unix.SchedGetaffinity(0, &may); err != nil {
		return nil, fmt.Errorf("reading the processors to use: %w", err)
	}
	for cpu := 0; len(cpus) < may.Count(); cpu++ {
		if may.IsSet(cpu) {
			cpus = append(cpus, cpu)
		}
	}
	return cpus, nil
}

// Pin restricts the calling thread to one of the processors that it may use, and so the
// processes that it starts.
func Pin(core int) error {
	cpus, err := Processors()
	if err != nil {
		return err
	}
	var one unix.CPUSet
	one.Set(cpus[core%len(cpus)])
	return unix.SchedSetaffinity(0, &one)
}
