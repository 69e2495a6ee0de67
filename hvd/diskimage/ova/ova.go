// Package ova finds the files in an OVA, the archive in which VMware, VirtualBox and others export a VM with its disks.
//
// # Place
//
// Pure. hvd/diskimage/formats opens the disks in an archive by it.
//
// # Format
//
// A tar archive (POSIX.1-2017, pax) with a description of the VM, *.ovf, and its disks: DMTF DSP0243, "Open Virtualization Format".
package ova

import (
	"archive/tar"
	"errors"
	"io"

	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// maxFiles is how many files an archive may have. People bring a handful.
const maxFiles = 10000

// File is a file in an archive.
type File struct {
	pieces.File
	// Name is what the archive calls it.
	Name string
}

// Files returns the files in an archive, in their order.
func Files(archive pieces.File) (list []File, err error) {
	// The reader reads headers alone: what is between them it skips by Seek. So its place is where a file begins.
	in := io.NewSectionReader(archive, 0, archive.Size())
	for r := tar.NewReader(in); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return list, nil
		}
		if err != nil {
			return nil, pieces.Damaged("its file %d: %v", len(list)+1, err)
		}
		if len(list) == maxFiles {
			return nil, pieces.Damaged("it has more than %d files", maxFiles)
		}
		at, err := in.Seek(0, io.SeekCurrent)
		if err != nil {
			return nil, err
		}
		if Plain(h) {
			list = append(list, File{io.NewSectionReader(archive, at, h.Size), h.Name})
		}
	}
}

// Plain says whether an archive has a file as it is, and not without its zeros, which no exporting program does.
func Plain(h *tar.Header) bool {
	for key := range h.PAXRecords {
		if len(key) > 11 && key[:11] == "GNU.sparse." {
			return false
		}
	}
	return h.Typeflag == tar.TypeReg
}
