package main

import (
	"context"
	"errors"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/pairlab"
)

// DiskPull is what came of pulling a disk of the mirror.
type DiskPull struct {
	OutageMS float64 `json:"outage_ms"` // as Result.OutageMS
	ResyncMS float64 `json:"resync_ms"` // from the disk's return until the disks were mirrored
	// WrittenBytes is what the disk got meanwhile, new writes included.
	WrittenBytes int64 `json:"written_bytes"`
	VolumeBytes  int64 `json:"volume_bytes"`
}

// mirrored waits until the volume has two copies, if it is on the hosts' disks, and returns the
// host that serves it.
func (s *scenario) mirrored(ctx context.Context) (leader string, err error) {
	if !s.pair.Mirrored() {
		return "", nil
	}
	s.await("the resync", s.pair.Status)
	return s.pair.WaitMirrored(ctx)
}

// pullDisk pulls the disk of the host that serves the volume, and puts it back.
func (s *scenario) pullDisk(ctx context.Context) error {
	host, err := s.mirrored(ctx)
	if err != nil {
		return err
	}
	s.load.Window()
	if err := s.pair.Host(host).PullDrive(ctx, 0); err != nil {
		return err
	}
	s.out.diskPulled(host)
	s.await("the other disk to take over", s.pair.Status)
	m, err := s.pair.WaitMirror(ctx, host, "that the other disk serves alone", func(m api.Mirror) bool {
		return m.State == api.MirrorDegraded && m.Leader == s.pair.Peer(host)
	})
	if err := errors.Join(err, s.answered(ctx)); err != nil {
		return err
	}
	pull := DiskPull{OutageMS: ms(s.load.Window().Gap), VolumeBytes: m.Bytes}
	s.out.degraded(m.Leader, s.pair.Status())
	s.out.answered(pull.OutageMS, 0)
	if err := s.sleep(ctx, "more writes", settleFor); err != nil {
		return err
	}
	disk := s.pair.Disks(host)[0]
	before, inserted := disk.Counts(), time.Now()
	if err := s.pair.Host(host).InsertDrive(ctx, 0); err != nil {
		return err
	}
	s.out.diskBack(host)
	if _, err := s.mirrored(ctx); err != nil {
		return err
	}
	pull.ResyncMS, pull.WrittenBytes = ms(time.Since(inserted)), disk.Counts().WrittenBytes-before.WrittenBytes
	s.result.DiskPull = &pull
	s.out.resynced(host, pull)
	_, err = s.lockstep(ctx)
	return err
}

// compareDisks checks that the mirror's disks hold the same.
func (s *scenario) compareDisks(ctx context.Context) error {
	if !s.pair.Mirrored() {
		return nil
	}
	s.await("the comparison of both disks", s.pair.Status)
	if err := s.pair.CompareDisks(ctx); err != nil {
		return err
	}
	s.out.say("The disks of hosts %s and %s hold the same volume, byte for byte.", pairlab.Names[0], pairlab.Names[1])
	return nil
}
