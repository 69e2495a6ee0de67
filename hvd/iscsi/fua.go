package iscsi

import "context"

// flagFUA is force unit access, in byte 1 of a WRITE.
const flagFUA = 0x08

type fuaKey struct{}

// WithFUA has Session.Write set force unit access. Where [Session.HonoursFUA], such a write is
// durable when it returns.
func WithFUA(ctx context.Context) context.Context { return context.WithValue(ctx, fuaKey{}, true) }

// HonoursFUA reports whether a write with FUA is known to be durable once it is acknowledged. That
// holds for Duet's mirror, of every release. What a target declares (Features.ForceAccess) proves
// nothing:
//
//   - LIO's fileio syncs the range and discards the result (target_core_file.c).
//   - LIO's block backstore drops the bit unless its device has FUA (iblock_execute_rw). An
//     initiator can't tell it from fileio for certain either: see [Features.MayBeFileIO].
//   - istgt reads the bit and never uses it (istgt_lu_disk.c).
func (s *Session) HonoursFUA() bool {
	i := s.Inquiry()
	return i.Vendor == "DUET" && i.Product == "Mirror"
}
