package daemon

import (
	"context"

	"github.com/duet-ft/duet/hvd/daemon/internal/mirrorctl"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/internal/localdisk"
	"github.com/duet-ft/duet/hvd/internal/mirror"
	"github.com/duet-ft/duet/hvd/internal/witness"
)

// These names are for programs that can't import internal packages.
type (
	Disks         = localdisk.Disks
	Disk          = localdisk.Disk
	DiskFiles     = localdisk.Files
	MirrorOptions = mirrorctl.Options
)

const (
	// MirrorDataOffset is where the volume begins on a mirror's disk.
	MirrorDataOffset = mirror.DataOffset
	// MirrorMiB is the memory that a host sets aside for the mirror's process.
	MirrorMiB = mirrorctl.MemoryMiB
)

// RunMirror is "hvd mirror".
func RunMirror(ctx context.Context, o MirrorOptions) error { return mirrorctl.RunMirror(ctx, o) }

// FormatMirrorPair makes a mirror of two disks that hold the same volume already, for the lab.
func FormatMirrorPair(a, b Disk, bytes int64, blockSize int) (id string, err error) {
	spec := mirror.Spec{Volume: mirror.NewID(), Bytes: bytes, BlockSize: blockSize}
	return spec.Volume.String(), mirror.FormatEqual(a, b, spec)
}

// PrepareWitness makes a blank LUN the witness of a mirror from FormatMirrorPair, for the lab.
func PrepareWitness(ctx context.Context, w hostcfg.Witness, host, volumeID string) error {
	id, err := mirror.ParseID(volumeID)
	if err != nil {
		return err
	}
	return witness.Prepare(ctx, w, host, id, false)
}
