package vmproc

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"

	"github.com/duet-ft/duet/hvd/nocloud"
	"github.com/duet-ft/duet/hvd/volume"
)

// seedName is what the disk for cloud-init is called.
const seedName = "cloud-init"

// writeSeed fills that disk for a guest that is about to boot, if it has one. It lies on the volume, so that a secondary reads it as any disk.
func (p *Process) writeSeed(ctx context.Context, def volume.Definition) error {
	if def.CloudInit == nil {
		return nil
	}
	image, err := nocloud.Image(def.CloudInit.ForCard(def.MAC), instanceID(def), def.Name)
	if err != nil {
		return unbootable(fmt.Errorf("cloud_init: %w", err))
	}
	return p.extras.Seed.Persist(ctx, 0, append(image, make([]byte, max(0, volume.SeedSize-len(image)))...))
}

// instanceID changes with what cloud-init is told, since it does most of its work only once for each.
func instanceID(def volume.Definition) string {
	told, _ := json.Marshal(def.CloudInit.ForCard(def.MAC)) // it has only texts
	return fmt.Sprintf("duet-%.8x", sha256.Sum256(append(told, def.UUID...)))
}
