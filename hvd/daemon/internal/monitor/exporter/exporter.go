// Package exporter answers Prometheus's scrapes.
//
// # Place
//
// Package monitor gives it the latest status. The manual's metrics.md lists the metrics, and
// duet-rules.yml beside it has alert rules on them.
package exporter

import (
	"context"
	"net/http"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
)

// Facts are the data that a scrape returns.
type Facts struct {
	Status api.Status
	// Moves counts the moves to this host since its daemon started.
	Moves map[Arrival]int
}

// Arrival is a kind of api.Move, of the VM with that name.
type Arrival struct{ VM, Kind string }

// New returns the handler of scrapes.
func New(facts func(context.Context) Facts) http.Handler {
	process := prometheus.NewRegistry()
	process.MustRegister(
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		pair := prometheus.NewRegistry()
		pair.MustRegister(facts(r.Context()))
		// One bad series, such as a component that the partner lists twice, must not cost the rest.
		opts := promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError}
		promhttp.HandlerFor(prometheus.Gatherers{pair, process}, opts).ServeHTTP(w, r)
	})
}

type metric struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
}

// define makes a counter if the name ends in _total, and otherwise a gauge.
func define(name, help string, labels ...string) metric {
	m := metric{prometheus.NewDesc("duet_"+name, help, labels, nil), prometheus.GaugeValue}
	if strings.HasSuffix(name, "_total") {
		m.kind = prometheus.CounterValue
	}
	return m
}

var (
	hostInfo  = define("host_info", "The host's name, release and partner.", "host", "version", "partner")
	partnerUp = define("partner_up", "1 if the host is in session with its partner.")
	memory    = define("host_memory_available_bytes", "Memory that is left on the host.")
	pairState = define("pair_state", "1 for the worst state of all VMs and components.", "state")
	component = define("component_state", "1 for the state of a part of the pair.",
		"kind", "host", "name", "state")

	volumeSize = define("volume_size_bytes", "Size of the shared volume.")
	volumeFree = define("volume_free_bytes", "Space on the shared volume that is left for new disks.")

	mirrored   = define("mirror_in_sync", "1 if both disks of the mirror hold the volume.")
	witnessUp  = define("mirror_witness_up", "1 if the mirror has a witness that can vote.")
	mirrorDisk = define("mirror_disk_info", "The state of a host's disk.", "host", "device", "state")
	repaired   = define("mirror_repaired_total", "Unreadable ranges of a disk that were rewritten.", "host")
	diskErrors = define("mirror_disk_errors_total", "Requests that a disk has failed.", "host")
	latency    = define("mirror_disk_latency_seconds", "Mean time of a disk's recent requests, with that in its queue.", "host")
	resyncLeft = define("mirror_resync_left_bytes", "What the resync has yet to compare.")
	resyncTime = define("mirror_resync_left_seconds", "Estimate of the resync's time left.")
	scrubbed   = define("mirror_last_scrub_timestamp_seconds", "Unix time of the last scrub.")
	mismatches = define("mirror_scrub_mismatches", "Ranges in which that scrub found the disks to differ.")

	vmInfo = define("vm_info", "A VM's condition, and the hosts of its primary and secondary.",
		"vm", "condition", "primary", "secondary")
	vmState   = define("vm_state", "1 for the VM's state.", "vm", "state")
	protected = define("vm_protected", "1 if the VM has a secondary that can take over.", "vm")
	wanted    = define("vm_protection_wanted", "1 unless the VM is off or a user has unprotected it.", "vm")
	live      = define("vm_running_here", "1 if the VM runs on this host.", "vm")
	vmMemory  = define("vm_memory_bytes", "The guest's memory.", "vm")
	vmCPUs    = define("vm_cpus", "The guest's processors, and how it is protected.", "vm", "protection")
	failovers = define("vm_failovers_total", "Failovers of the VM to this host.", "vm")
	switches  = define("vm_switchovers_total", "Switchovers of the VM to this host.", "vm")
	restarts  = define("vm_restarts_total", "Restarts on this host of a VM whose only host died.", "vm")
	backedUp  = define("vm_last_backup_timestamp_seconds", "Unix time of the VM's newest intact backup.", "vm")

	cpu       = define("vm_cpu_seconds_total", "Processor time of the guest.", "vm")
	diskRead  = define("vm_disk_read_bytes_total", "Bytes that the guest has read.", "vm")
	diskWrite = define("vm_disk_written_bytes_total", "Bytes that the guest has written.", "vm")
	netIn     = define("vm_network_receive_bytes_total", "Bytes that the guest has received.", "vm")
	netOut    = define("vm_network_transmit_bytes_total", "Bytes that the guest has sent.", "vm")
	logBytes  = define("vm_log_bytes_total", "Bytes of log for the secondary.", "vm")
	resyncs   = define("vm_resyncs_total", "Resyncs of the secondary.", "vm")
	diverged  = define("vm_divergences_total", "Times that the secondary differed from the primary.", "vm")
	lag       = define("vm_lag_seconds", "How far the secondary is behind.", "vm")
	median    = define("vm_delay_median_seconds", "Median delay that protection added in the last minute.", "vm")
	p99       = define("vm_delay_p99_seconds", "99th percentile of that delay.", "vm")

	checkpoints = define("vm_checkpoints_total", "Checkpoints of the guest.", "vm")
	pages       = define("vm_checkpoint_pages_total", "Pages of memory in them.", "vm")
	pause       = define("vm_checkpoint_pause_p99_seconds", "99th percentile of the guest's pause for one.", "vm")
	slowed      = define("vm_slowed_ratio", "Share of the last 10 seconds that the guest waited for the link.", "vm")
)

// Describe implements prometheus.Collector. It names nothing, since the series come and go.
func (Facts) Describe(chan<- *prometheus.Desc) {}

func (f Facts) Collect(ch chan<- prometheus.Metric) {
	out, h := output(ch), f.Status.Host
	out.put(hostInfo, 1, h.Name, h.Version, h.Peer)
	out.put(partnerUp, one(h.Session == "ok"))
	out.put(memory, float64(h.AvailableBytes))
	if f.Status.VolumeBytes > 0 { // else it isn't read yet, and would look full
		out.put(volumeSize, float64(f.Status.VolumeBytes))
		out.put(volumeFree, float64(f.Status.VolumeFreeBytes))
	}
	if m := f.Status.Mirror; m != nil {
		out.mirror(*m)
	}
	out.states(pairState, f.Status.State)
	for _, c := range f.Status.Components {
		out.states(component, c.State, c.Kind, c.Host, c.Name)
	}
	for _, v := range f.Status.VMs {
		out.put(vmInfo, 1, v.Name, string(v.Is), v.RunsOn, v.CopyOn)
		out.states(vmState, v.State, v.Name)
		out.put(protected, one(v.SurvivesHost), v.Name)
		out.put(wanted, one(v.Availability != api.VMOff && !v.Unprotected), v.Name)
		out.put(live, one(v.Live), v.Name)
		out.put(vmMemory, float64(v.MemoryMiB)*(1<<20), v.Name)
		if v.CPUs > 0 { // else its definition isn't read yet
			out.put(vmCPUs, float64(v.CPUs), v.Name, v.Protection)
		}
		out.put(failovers, float64(f.Moves[Arrival{v.Name, api.MoveFailover}]), v.Name)
		out.put(switches, float64(f.Moves[Arrival{v.Name, api.MoveSwitchover}]), v.Name)
		out.put(restarts, float64(f.Moves[Arrival{v.Name, api.MoveRestart}]), v.Name)
		out.put(diverged, float64(v.Counters.Divergences), v.Name)
		if v.LastBackup != nil {
			out.put(backedUp, float64(v.LastBackup.Unix()), v.Name)
		}
		if v.Live {
			out.load(v.VM)
		}
	}
}

type output chan<- prometheus.Metric

func (out output) mirror(m api.Mirror) {
	out.put(mirrored, one(status.TwoCopies(m)))
	out.put(witnessUp, one(m.Witness.Address != "" && m.Witness.OK))
	for _, d := range m.Disks {
		out.put(mirrorDisk, 1, d.Host, d.Device, string(d.State))
		if d.State != api.DiskUnknown {
			out.put(repaired, float64(d.Repaired), d.Host)
			out.put(diskErrors, float64(d.Errors), d.Host)
			out.put(latency, d.LatencySeconds, d.Host)
		}
	}
	if r := m.Resync; r != nil {
		out.put(resyncLeft, float64(r.LeftBytes))
		out.put(resyncTime, float64(r.LeftSeconds))
	}
	if s := m.LastScrub; s != nil {
		out.put(scrubbed, float64(s.At.Unix()))
		out.put(mismatches, float64(len(s.Mismatches)))
	}
}

// load is exported only by the host that runs a VM, so that a sum over both hosts counts it once.
func (out output) load(v api.VM) {
	c := v.Counters
	out.put(cpu, c.GuestThreadMS/1000, v.Name)
	out.put(diskRead, float64(c.DiskReadBytes), v.Name)
	out.put(diskWrite, float64(c.DiskWriteBytes), v.Name)
	out.put(netIn, float64(c.NetInBytes), v.Name)
	out.put(netOut, float64(c.NetOutBytes), v.Name)
	out.put(logBytes, float64(c.LogBytes), v.Name)
	out.put(resyncs, float64(c.Resyncs), v.Name)
	if x := v.Checkpoints; x != nil {
		out.put(checkpoints, float64(x.Count), v.Name)
		out.put(pages, float64(x.Pages), v.Name)
		out.put(pause, x.PauseP99MS/1000, v.Name)
		out.put(slowed, float64(x.SlowedPercent)/100, v.Name)
	}
	if !v.Protected && !v.Replicated {
		return
	}
	out.put(lag, v.LagMS/1000, v.Name)
	if c.Added.Samples > 0 {
		out.put(median, c.Added.MedianMS/1000, v.Name)
		out.put(p99, c.Added.P99MS/1000, v.Name)
	}
}

// states has a series for each state, so that none disappears when the state changes.
func (out output) states(m metric, state string, labels ...string) {
	for _, s := range []string{api.StateOK, api.StateWarning, api.StateFailed, api.StateUnknown} {
		out.put(m, one(s == state), append(labels, s)...)
	}
}

// put omits impossible values, since a VM process is untrusted.
func (out output) put(m metric, value float64, labels ...string) {
	sample, err := prometheus.NewConstMetric(m.desc, m.kind, value, labels...)
	if err == nil && value >= 0 && value <= 1<<64 {
		out <- sample
	}
}

func one(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
