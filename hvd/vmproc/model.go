package vmproc

import "github.com/duet-ft/duet/hvd/internal/smp"

// The types that a model outside hvd needs to implement Options.CPUs.
type (
	// Processors is smp.Processors.
	Processors = smp.Processors
	// Cores is smp.Cores.
	Cores = smp.Cores
	// Extension is smp.Extension.
	Extension = smp.Extension
	// CPU is smp.CPU.
	CPU = smp.CPU
	// Activity is smp.Activity.
	Activity = smp.Activity
)
