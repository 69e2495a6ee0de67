// Package ovmf is the UEFI firmware of guests: edk2's OVMF without Secure Boot, unchanged from Debian's package ovmf.
//
// # Place
//
// hvd/vmproc has hvd/boot put it into a guest's flash chip. It is a file of this repository, as the hosts' kernel is, so that equal sources make
// equal images. "make firmware" takes it anew from the package; its licences are in the file copyright.
//
// A guest keeps the firmware that it was started with: the chip is a part of its memory.
package ovmf

import (
	"bytes"
	"compress/gzip"
	_ "embed"
	"fmt"
	"io"
)

// Version is that of Debian's package.
//
//go:embed version.txt
var Version string

//go:embed flash.gz
var packed []byte

// Flash returns the content of a new flash chip: no variables yet, and the code behind them.
func Flash() ([]byte, error) {
	r, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, fmt.Errorf("unpack the guests' firmware: %w", err)
	}
	return io.ReadAll(r)
}
