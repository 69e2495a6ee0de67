package nativetest

import (
	"bytes"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/pairlab"
)

// resyncMiB is how much data a resync copies. It has to outlast its first 200 ms, at full speed.
const resyncMiB = 1024

// BenchmarkAtSizeMirrorResync compares the commits while the follower's disk is filled with those
// just before and after. It shows the resync's own rate, too, at whose cost they could be kept.
func BenchmarkAtSizeMirrorResync(b *testing.B) {
	const turns = 3
	for _, place := range []string{onLeader, onFollower} {
		b.Run(place, func(b *testing.B) {
			s := startSide(b, place, pairlab.Config{FreeMiB: resyncMiB})
			s.fillFreeSpace()
			leader, err := s.pair.WaitMirrored(s.ctx)
			check(b, err)
			for _, clients := range []int{1, 32} {
				sessions, all := s.dialClients(clients), samples{}
				before, _ := s.ratesWith(sessions, leader, false)
				for range turns {
					during, speed := s.ratesWith(sessions, leader, true)
					check(b, errorOf(s.pair.WaitMirrored(s.ctx)))
					after, _ := s.ratesWith(sessions, leader, false)
					all.add("ratio", 2*during/(before+after))
					all.add("speed", speed/(1<<20))
					before = after
				}
				goal := "at least 0.8"
				if clients == 1 && place == onLeader {
					goal = "at least 0.9"
				}
				show(b, fmt.Sprint(clients, " committing: commits during a resync, against none"), all["ratio"], goal)
				show(b, fmt.Sprint(clients, " committing: the resync's MiB a second"), all["speed"], "")
			}
			s.verify()
			check(b, s.pair.CompareDisks(s.ctx))
		})
	}
}

// fillFreeSpace gives both disks data, since a resync doesn't send zeros.
func (s *side) fillFreeSpace() {
	data := bytes.Repeat([]byte{1}, 1<<20)
	for _, host := range pairlab.Names {
		disk := s.pair.Disks(host)[0]
		f, err := os.OpenFile(disk.Path(), os.O_WRONLY, 0)
		check(s, err)
		for mib := range int64(resyncMiB) {
			check(s, errorOf(f.WriteAt(data, disk.Size()-(mib+2)<<20)))
		}
		check(s, f.Sync(), f.Close())
	}
}

// ratesWith returns the commits and the resync's bytes a second. For a resync it erases the
// follower's disk. It asks for the status at the same pace without one, since that takes CPU time.
func (s *side) ratesWith(sessions []session, leader string, resync bool) (commits, bytes float64) {
	const step = 250 * time.Millisecond
	clients := s.commit(sessions, 0)
	defer clients.stop()
	if resync {
		check(s, s.pair.UseDisk(s.ctx, s.pair.Peer(leader), true))
		check(s, errorOf(s.pair.WaitMirror(s.ctx, leader, "a resync", func(m api.Mirror) bool { return m.Resync != nil })))
	}
	type reading struct {
		at            time.Time
		commits, left int64
	}
	var readings []reading
	for range 1 + *rowFlag*3/4/step {
		s.sleep(step)
		m, err := s.pair.Mirror(s.ctx, leader)
		check(s, err)
		if resync && m.Resync == nil {
			break
		}
		r := reading{at: time.Now(), commits: clients.commits.Load()}
		if resync {
			r.left = m.Resync.LeftBytes
		}
		readings = append(readings, r)
	}
	if len(readings) < 2 {
		s.Fatal("the resync has ended before it could be measured")
	}
	first, last := readings[0], readings[len(readings)-1]
	took := last.at.Sub(first.at).Seconds()
	return float64(last.commits-first.commits) / took, float64(first.left-last.left) / took
}
