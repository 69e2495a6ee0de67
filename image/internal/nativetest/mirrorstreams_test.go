package nativetest

import (
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/pairlab"
)

// BenchmarkAtSizeMirrorStreams has a guest write series of requests and read them back, in turns on
// this build's mirror and the last release's. It shows whether one P has made those slower.
func BenchmarkAtSizeMirrorStreams(b *testing.B) {
	large := modelguest.Bulk{Count: 128, Size: 1 << 20, Stride: 1 << 20}
	small := modelguest.Bulk{Count: 1536, Size: 4 << 10, Stride: 68 << 10}
	rows := []struct {
		name    string
		bulk    *modelguest.Bulk
		command func(modelguest.Bulk) string
	}{
		{"writes of 1 MiB", &large, modelguest.Bulk.Write},
		{"reads of 1 MiB", &large, modelguest.Bulk.Check},
		{"writes of 4 KiB", &small, modelguest.Bulk.Write},
		{"reads of 4 KiB", &small, modelguest.Bulk.Check},
	}
	for _, place := range []string{onLeader, onFollower} {
		b.Run(place, func(b *testing.B) {
			cfg := pairlab.Config{Define: func(d *volume.Definition) { d.Disks[0].SizeBytes = large.DiskBytes() }}
			now := startSide(b, place, cfg)
			cfg.Native = releasedProgram(b, "host")
			sides := []*side{now, startSide(b, place, cfg)}
			guests := []session{sides[0].dial(), sides[1].dial()}
			rates, micros := [2]samples{{}, {}}, [2]samples{{}, {}}
			for range 1 + *turnsFlag {
				large.Seed++
				for _, row := range rows {
					for i, s := range sides {
						used := s.programs.meter(b, 0, func() float64 {
							begun := time.Now()
							check(b, guests[i].expect(row.command(*row.bulk), "+OK"))
							rates[i].add(row.name, 1/time.Since(begun).Seconds())
							return 1
						})
						micros[i].add(row.name, used.of("mirror").micros+used.of("broker").micros)
					}
				}
			}
			for _, row := range rows { // the first turn allocates memory and blocks
				show(b, row.name+": rate against the release", over(rates[0][row.name], rates[1][row.name])[1:], "at least 1")
				show(b, row.name+": CPU of mirrors and broker, likewise", over(micros[0][row.name], micros[1][row.name])[1:], "")
			}
			for i, s := range sides {
				check(b, guests[i].expect("PING", "+PONG"))
				s.verify()
			}
		})
	}
}
