package backup

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/backup/stream"
)

// modelClusters is large enough that some clusters outlast many random changes, as on a real disk.
const modelClusters = 2000

// workload returns the clusters that change on a day.
type workload func(random *rand.Rand, day int) []int

// workloads are those that change a share of the disk each day.
func workloads(percent int) map[string]workload {
	n := modelClusters * percent / 100
	run := func(from int) (list []int) {
		for i := range n {
			list = append(list, (from+i)%modelClusters)
		}
		return list
	}
	return map[string]workload{
		"anywhere":  func(r *rand.Rand, _ int) []int { return r.Perm(modelClusters)[:n] },
		"in a ring": func(_ *rand.Rand, day int) []int { return run(day * n) },
		"in place":  func(*rand.Rand, int) []int { return run(0) },
		"in a part": func(r *rand.Rand, _ int) []int { return r.Perm(min(4*n, modelClusters))[:n] },
	}
}

// mostKept plays nightly backups and pruning with the real rules, but makes only the manifests. It
// returns the most space that they take after any night, and the most that full ones would, in disks.
func mostKept(keep Retention, nights int, changes workload) (most, wanted float64) {
	f, random := vmFolder{name: "db"}, rand.New(rand.NewPCG(1, 1))
	o := Options{Keep: keep, Now: time.Date(2026, 1, 5, 2, 0, 0, 0, time.UTC)}
	written, nightOf := make([]int, modelClusters), map[string]int{} // when each cluster last changed
	for night := range nights {
		for _, n := range changes(random, night) {
			written[n] = night
		}
		o.Now, o.Next = o.Now.AddDate(0, 0, 1), o.Now.AddDate(0, 0, 2)
		h := &stream.Header{Time: o.Now, Disks: []stream.Disk{{Name: "root", Size: 500 << 30}}}
		m := f.next("db", h, f.basis(nil, "", o, func(*Manifest, bool) bool { return true }), o)
		nightOf[m.ID], m.Reads = night, make([]int64, len(m.Chain)+1)
		var made []int
		for _, id := range m.Chain {
			made = append(made, nightOf[id])
		}
		for _, at := range written {
			first, _ := slices.BinarySearch(made, at) // the first backup since then has the cluster
			m.Reads[first]++
		}
		list := files{}
		for n := range (m.ownBytes()*layerShare + modelClusters - 1) / modelClusters {
			for _, name := range []string{fmt.Sprintf("root.%d.qcow2", n), fmt.Sprintf("root.%d.index", n)} {
				m.Files, list[name] = append(m.Files, StoredFile{Name: name}), 0
			}
		}
		f.catalog = append(f.catalog, &stored{id: m.ID, name: "db", m: m, files: list, hasManifest: true, checked: o.Now})
		f.sort()
		f.judge()
		expired, _ := f.expired("", "db", keep)
		needed := f.needed(expired)
		wanted = max(wanted, float64(len(f.catalog)-len(expired)))
		f.catalog = slices.DeleteFunc(f.catalog, func(s *stored) bool { return expired[s.id] && !needed[s.id] })
		var clusters int64
		for _, s := range f.catalog {
			s.expired, s.checked, clusters = expired[s.id], o.Now, clusters+s.m.ownBytes()
		}
		f.judge()
		most = max(most, float64(clusters)/modelClusters)
	}
	return most, wanted
}

// worstAgainstFulls returns the highest ratio of 7 daily and 12 monthly backups to full ones.
func worstAgainstFulls(nights int, percents ...int) (ratio float64, where string) {
	for _, percent := range percents {
		for name, changes := range workloads(percent) {
			if most, wanted := mostKept(Retention{Daily: 7, Monthly: 12}, nights, changes); most/wanted > ratio {
				ratio, where = most/wanted, fmt.Sprintf("%d %% a day, %s", percent, name)
			}
		}
	}
	return ratio, where
}

func TestRetentionBoundsTheSpace(t *testing.T) {
	if ratio, where := worstAgainstFulls(420, 10, 70, 97); ratio > 1.15 {
		t.Errorf("at %s, the backups take %.2f of full ones", where, ratio)
	}
}

// The reference VM changes every cluster each day.
func TestOverwrittenParentsGo(t *testing.T) {
	for _, keep := range []Retention{{Last: 1}, {Daily: 7}, {Daily: 7, Monthly: 12}} {
		if most, wanted := mostKept(keep, 500, workloads(100)["in place"]); most > wanted {
			t.Errorf("%+v: %.0f whole copies of the disk stay for %.0f backups", keep, most, wanted)
		}
	}
}
