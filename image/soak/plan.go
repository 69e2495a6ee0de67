package main

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
)

// The workloads that have no script: the guest's boot to its login, and the same from UEFI firmware and GRUB on.
const boot, firmware = "boot", "firmware"

// workloads are what guests do, each the name of a script in the directory workloads, and how often one is drawn.
var workloads = []struct {
	name   string
	weight int
}{
	{boot, 2},
	{firmware, 2},
	{"redis", 8},
	{"sqlite", 8},
	{"compile", 6},
	{"prime", 8},
	{"gospin", 8},
	{"network", 8},
	{"pressure", 6},
	{"stress-ng", 6},
	// What few guests do, and each at a place where replay could fail.
	{"floats", 2},
	{"signals", 2},
	{"debugger", 2},
	{"uring", 2},
	{"huge", 2},
	{"patched", 2},
	{"vectors", 4},
	{"openssl", 4},
	{"numpy", 2},
}

// needV3 are the workloads that use AVX2 all the time.
var needV3 = []string{"vectors", "openssl", "numpy"}

var (
	// kernels are how the versions of the guest's kernels begin: the distribution's own, and its backport.
	kernels = []string{"6.1.", "6.12."}
	// timers are how a guest has its ticks made; hvd/vm's test knows their kernel arguments.
	timers = []string{"periodic", "oneshot", "tickless"}
	// cpus are a guest's processors, the greatest last.
	cpus = []string{"basic", "x86-64-v3"}
)

// run is what a seed stands for; what else it decides, hvd/vm's test draws from it.
type run struct {
	seed                          uint64
	workload, kernel, timers, cpu string
	fault                         bool // something is changed, and has to be found
}

// runOf draws the run of a seed. fixed has what isn't to be drawn; of several workloads, joined by commas, seeds take one
// after the other.
func runOf(seed uint64, fixed run) run {
	r := rand.New(rand.NewPCG(seed, 1))
	all := 0
	for _, w := range workloads {
		all += w.weight
	}
	at, workload := r.IntN(all), ""
	for _, w := range workloads {
		if at -= w.weight; at < 0 {
			workload = w.name
			break
		}
	}
	kernel, timer := kernels[r.IntN(len(kernels))], timers[r.IntN(len(timers))]
	if list := strings.Split(fixed.workload, ","); fixed.workload != "" {
		workload = list[seed%uint64(len(list))]
	}
	cpu := cmp.Or(fixed.cpu, cpus[r.IntN(len(cpus))])
	if slices.Contains(needV3, workload) {
		cpu = cpus[len(cpus)-1]
	}
	if workload == firmware { // its boot loader chooses
		return run{seed: seed, workload: workload, kernel: kernels[0], timers: "tickless", cpu: cpu}
	}
	return run{
		seed: seed, workload: workload, kernel: cmp.Or(fixed.kernel, kernel), timers: cmp.Or(fixed.timers, timer), cpu: cpu,
	}
}

// maxBatch is how many runs one emulated host makes.
const maxBatch = 50

// batch is what one emulated host runs: guests that differ in nothing that is decided before their boot.
type batch []run

// batches sorts runs into batches, boots first: what follows a boot begins where it ended.
func batches(runs []run) []batch {
	kinds := map[string]batch{}
	for _, r := range runs {
		kind := fmt.Sprint(r.workload == firmware, r.kernel, r.timers, r.cpu) // firmware is on a disk of its own
		kinds[kind] = append(kinds[kind], r)
	}
	var list []batch
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		slices.SortStableFunc(kinds[kind], func(x, y run) int { return cmp.Compare(rank(x), rank(y)) })
		list = slices.AppendSeq(list, slices.Chunk(kinds[kind], maxBatch))
	}
	return list
}

func rank(r run) int {
	if r.workload == boot {
		return 0
	}
	return 1
}

// args are the arguments that have hvd/vm's TestSoak make the batch.
func (b batch) args() []string {
	var list []string
	for _, r := range b {
		s := fmt.Sprintf("%s:%d", r.workload, r.seed)
		if r.fault {
			s += ":fault"
		}
		list = append(list, s)
	}
	kernel := b[0].kernel
	if b[0].workload == firmware {
		kernel = ""
	}
	return []string{"-soak.kernel=" + kernel, "-soak.timers=" + b[0].timers, "-guest.cpu=" + b[0].cpu, "-soak.runs=" + strings.Join(list, "+")}
}
