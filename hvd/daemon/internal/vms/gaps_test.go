package vms

import (
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/volume"
)

func TestPartnerWith030GetsNothingThatItCannotRead(t *testing.T) {
	onSite(t, func(s site) {
		ctx := s.Context()
		s.a.vms.cfg.Partner = func() hostcfg.Abilities { return hostcfg.Abilities{CPUs: 4, Definitions: volume.DefinitionsVersion} }
		if _, err := s.a.vms.cfg.Disks.AddDisk(ctx, "db", "swap", api.DiskSize{SizeBytes: 1 << 20}); err != nil {
			s.Fatal(err)
		}
		if _, err := s.a.vms.Redefine(ctx, "db", []byte(`{"no_freeze": true}`)); err != nil {
			s.Fatal(err)
		}
		if _, err := s.a.vms.Redefine(ctx, "db", []byte(`{"no_backup": ["swap"]}`)); !hasReason(err, api.ReasonOlderPartner) {
			s.Errorf("no_backup: %v", err)
		}
		if _, err := s.a.vms.Redefine(ctx, "db", []byte(`{"disk_bus": "sata"}`)); !hasReason(err, api.ReasonOlderPartner) {
			s.Errorf("disk_bus: %v", err)
		}
		for _, patch := range []string{`{"notes": "x"}`, `{"locked": true}`, `{"disconnected": true}`, `{"cloud_init": {"address": "192.0.2.20/24"}}`} {
			if _, err := s.a.vms.Redefine(ctx, "db", []byte(patch)); !hasReason(err, api.ReasonOlderPartner) {
				s.Errorf("%s: %v", patch, err)
			}
		}
		oneDisk := `{"name": "new", "memory_mib": 64, "disks": [{"name": "root", "size_bytes": 1048576, "bus": "sata"}]}`
		if _, err := s.a.vms.Create(ctx, []byte(oneDisk)); !hasReason(err, api.ReasonOlderPartner) {
			s.Errorf("a disk's bus: %v", err)
		}
		if _, err := ops.TakeSnapshot.From(s.a.Ops)(ctx, "web", api.SnapshotRequest{SkipUnreadable: true}); !hasReason(err, api.ReasonOlderPartner) {
			s.Errorf("a snapshot that may get gaps: %v", err)
		}
	})
}
