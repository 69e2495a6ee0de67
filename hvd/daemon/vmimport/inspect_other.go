//go:build !(linux && amd64)

package vmimport

import (
	"io"

	"github.com/duet-ft/duet/hvd/boot/moving"
)

// readLinux can't read the guest here, as hvd/boot builds only for Linux on x86-64.
func readLinux(io.ReaderAt, int64, moving.Machine) (string, []moving.Finding, error) {
	return "", nil, errNotHere
}
