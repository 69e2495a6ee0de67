package vmimport

import (
	"io"

	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/boot/moving"
)

// readLinux looks at a disk as the host will. kernel is the one that a direct boot starts.
func readLinux(disk io.ReaderAt, size int64, m moving.Machine) (kernel string, _ []moving.Finding, err error) {
	if !m.Firmware {
		if kernel, err = boot.Look(disk, size, m.Cmdline); err != nil {
			return "", nil, err
		}
	}
	findings, err := boot.Moving(disk, size, m)
	return kernel, findings, err
}
