package volume

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/duet-ft/duet/hvd/volume/vmfield"
)

// parseCPUs tidies what a person wrote of the processors. It refuses mistakes already, so that
// nobody stops a VM for a change that can't be made.
func (d *Definition) parseCPUs() error {
	if d.CPUs == 0 {
		return fmt.Errorf("cpus 0: expected 1 to %d", MaxCPUs)
	}
	d.tidyCPUs()
	d.CPU = strings.ReplaceAll(strings.ToLower(strings.TrimSpace(d.CPU)), "_", "-")
	switch _, err := strconv.Atoi(d.CPU); {
	case err == nil:
		return fmt.Errorf("cpu is the type of processor; for their number, set cpus=%s", d.CPU)
	case d.CPU == CPUBasic && d.Checkpoints():
		return fmt.Errorf("cpu=%s is only for lockstep: set cpu=%s, or cpu= for the best that both hosts have", CPUBasic, CPUV2)
	case d.CPU == CPUBasic:
		d.CPU = ""
	}
	return d.checkCPUs()
}

// tidyCPUs leaves out the defaults of CPUs and Protection, so that older releases can read them.
func (d *Definition) tidyCPUs() {
	if d.CPUs == 1 {
		d.CPUs = 0
	}
	d.Protection = strings.ToLower(strings.TrimSpace(d.Protection))
	if d.Protection == ProtectionLockstep && d.CPUs == 0 {
		d.Protection = ""
	}
}

// namesCPUs reports whether the definition has fields that came with checkpoints.
func (d Definition) namesCPUs() bool { return d.CPUs != 0 || d.Protection != "" }

func (d Definition) checkCPUs() error {
	switch {
	case d.Protection == ProtectionLockstep && d.CPUs > 1:
		return fmt.Errorf("lockstep works with one processor, not %d: set cpus=1 or protection=%s", d.CPUs, ProtectionCheckpoints)
	case d.Checkpoints() && d.Output == OutputReceived:
		return fmt.Errorf("output=%s is only for lockstep, not for several processors or checkpoints: set output=%s", OutputReceived, OutputVerified)
	}
	return cmp.Or(vmfield.CheckNumber("cpus", cmp.Or(d.CPUs, 1)), vmfield.CheckChoice("protection", d.Protection))
}
