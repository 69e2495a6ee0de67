package daemon

import (
	"context"

	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/internal/mirror"
	"github.com/duet-ft/duet/hvd/internal/witness"
)

// PrepareWitness makes a blank LUN the witness of a mirror from FormatMirrorPair, for the lab.
func PrepareWitness(ctx context.Context, w hostcfg.Witness, host, volumeID string) error {
	id, err := mirror.ParseID(volumeID)
	if err != nil {
		return err
	}
	return witness.Prepare(ctx, w, host, id, false)
}
