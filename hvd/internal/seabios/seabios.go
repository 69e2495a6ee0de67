// Package seabios is the BIOS of guests: SeaBIOS and its VGA BIOS for a frame buffer in memory,
// unchanged from Debian's package seabios.
//
// # Place
//
// hvd/vmproc has hvd/boot put both into a guest's flash chip, so a guest keeps those that it was
// started with. They are files of this repository, as hvd/boot/ovmf is. "make firmware" takes them
// anew from the package; their licences are in the file copyright.
package seabios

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

// VGA is the VGA BIOS. It must not be changed.
//
//go:embed vgabios.bin
var VGA []byte

//go:embed bios.gz
var packed []byte

// BIOS returns the system BIOS.
func BIOS() ([]byte, error) {
	r, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, fmt.Errorf("unpack the guests' BIOS: %w", err)
	}
	return io.ReadAll(r)
}

// Font is the VGA BIOS's code page 437: 256 glyphs of 16 lines, with the left pixel in bit 7.
func Font() []byte {
	const smiley = "\x00\x00\x7e\x81\xa5\x81\x81\xbd\x99\x81\x81\x7e\x00\x00\x00\x00" // glyph 1
	return VGA[bytes.Index(VGA, []byte(smiley))-16:][:256*16]
}
