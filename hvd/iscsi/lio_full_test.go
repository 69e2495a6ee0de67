package iscsi_test

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/vdisk"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/lio"
)

const commits, commitBytes = 96, 32 << 10

// committer is a VM's disk server with a guest that commits numbered records.
type committer struct {
	*vdisk.Server
	session *iscsi.Session
	stuck   atomic.Bool // it has had to wait for the storage, or is done
}

func newCommitter(t *testing.T, tg *lio.Target, slot int) *committer {
	c := &committer{session: dial(t, nexus.VMConfig(hostVolume(tg), "a", slot, false))}
	must(t, "join", c.session.Join(t.Context()))
	const blocks = commits * commitBytes / 512
	disk, err := volume.NewDiskIO(c.session, volume.Extent{FirstLBA: uint64(slot) * blocks, Blocks: blocks})
	must(t, "disk", err)
	c.Server = &vdisk.Server{
		Disks: []*volume.DiskIO{disk}, Names: []string{"root"}, Logins: c.session.Losses, Look: func() {},
		Online: func() bool { return true }, Note: func(string) {}, Refused: func(context.Context) {},
		Tell: func(_, cause api.Reason, _ string) { c.stuck.CompareAndSwap(false, cause == api.ReasonStorageNoWrites) },
	}
	c.Live(t.Context(), true)
	return c
}

func record(n int) []byte { return bytes.Repeat([]byte{byte(n + 1)}, commitBytes) }

// commit returns when each record has been acknowledged to a client.
func (c *committer) commit(ctx context.Context) {
	defer c.stuck.Store(true)
	for n := range commits {
		write := blk.Request{Op: blk.OpWrite, Sector: uint64(n * commitBytes / 512), Len: commitBytes, Data: record(n), Told: true}
		for _, r := range []blk.Request{write, {Op: blk.OpFlush, Told: true}} {
			c.Made(board.Effect{Kind: board.DiskRequest, Request: r})
			c.Left()
		}
		wait, acknowledged := context.WithCancel(ctx)
		c.Say(acknowledged)
		<-wait.Done()
	}
}

// lostOnFullStore has VMs commit while the store runs full and gets room. It returns how many of
// the acknowledged records are wrong once the target's cache is dropped, whether Duet warns of the
// setup, and whether a session has counted an error that raises the alert.
func lostOnFullStore(t *testing.T, cfg lio.Config, vms int) (lost int, warned, alert bool) {
	cfg.Room = commits * commitBytes / 4
	tg := iscsi.StartLIO(t, cfg)
	var all []*committer
	for slot := range vms {
		all = append(all, newCommitter(t, tg, slot))
	}
	var running sync.WaitGroup
	for _, c := range all {
		running.Go(func() { c.commit(t.Context()) })
	}
	for _, c := range all {
		iscsi.WaitFor(t, c.stuck.Load) // for the store to be full
	}
	tries := all[0].Writes.Load()
	iscsi.WaitFor(t, func() bool { return all[0].Writes.Load() > tries+10 }) // for some retries
	must(t, "make room", tg.Widen(t.Context(), 64<<20))
	running.Wait()
	must(t, "drop the cache", tg.DropCache(t.Context()))
	got := make([]byte, commitBytes)
	for _, c := range all {
		alert = alert || c.session.SharedErrors() > 0
		for n := range commits {
			must(t, "read", c.Disks[0].Read(t.Context(), uint64(n*commitBytes/512), got))
			if !bytes.Equal(got, record(n)) {
				lost++
			}
		}
	}
	features, err := all[0].session.Features(t.Context())
	if err != nil || features.MayBeFileIO() == cfg.Block {
		t.Errorf("the volume check mistakes the backstore: %+v, %v", features, err)
	}
	warned, err = all[0].session.SharesWriteErrors(t.Context())
	must(t, "mode page", err)
	t.Logf("%d of %d acknowledged records lost; %d flushes of the first VM failed", lost, vms*commits, all[0].session.Losses()-1)
	return lost, warned, alert
}

// TestLIOKeepsAcknowledgedWrites runs the store below Linux's target full under writing VMs.
func TestLIOKeepsAcknowledgedWrites(t *testing.T) {
	for _, c := range []struct {
		name string
		cfg  lio.Config
		vms  int
	}{
		{"file system, write-through", lio.Config{Store: lio.Ext4}, 2},
		{"file system, write-back", lio.Config{Store: lio.Ext4, WriteBack: true}, 2},
		{"pool, block", lio.Config{Store: lio.Pool, Block: true}, 2},
		{"pool, aio", lio.Config{Store: lio.Pool, AIO: true}, 2},
		{"pool, write-through", lio.Config{Store: lio.Pool}, 2},
		{"pool, write-back, one VM", lio.Config{Store: lio.Pool, WriteBack: true}, 1},
		{"pool, write-back", lio.Config{Store: lio.Pool, WriteBack: true}, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			// One VM's flush can take the error for the other one's data: hence the alert.
			unsafe := !c.cfg.Block && !c.cfg.AIO && c.cfg.Store == lio.Pool && c.vms > 1
			lost, warned, alert := lostOnFullStore(t, c.cfg, c.vms)
			if lost > 0 && !unsafe || alert == c.cfg.Block || warned != c.cfg.WriteBack {
				t.Errorf("%d records are lost; a warning: %v; an alert: %v", lost, warned, alert)
			}
		})
	}
}
