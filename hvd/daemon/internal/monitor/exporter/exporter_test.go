package exporter

import (
	"context"
	"math"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/inputs"
	"github.com/duet-ft/duet/image/tier"
)

const manual = "../../../../../appliance/manual/"

func clinic() Facts {
	db := api.VM{Name: "db", Live: true, Protected: true, MemoryMiB: 2, LagMS: 3, Counters: api.Counters{
		GuestThreadMS: 1500, DiskReadBytes: 11, DiskWriteBytes: 12, NetInBytes: 13, NetOutBytes: 14, LogBytes: 15,
		Added: api.AddedDelay{Samples: 9, MedianMS: 0.5, P99MS: 2},
	}}
	db.CPUs, db.Protection = 4, api.ProtectionCheckpoints
	db.Checkpoints = &api.Checkpoints{Count: 7, Pages: 70, PauseP99MS: 4, SlowedPercent: 25}
	return Facts{Moves: map[Arrival]int{{"db", api.MoveFailover}: 2, {"db", api.MoveRestart}: 1}, Status: api.Status{
		State: api.StateWarning, Host: api.Host{Name: "a", Version: "1", Peer: "b", Session: "ok"},
		Components:  []api.Component{{Kind: api.ComponentCable, State: api.StateFailed}},
		VolumeBytes: 900, VolumeFreeBytes: 300,
		Mirror: &api.Mirror{
			State: api.MirrorResyncing, Resync: &api.MirrorProgress{LeftBytes: 500, LeftSeconds: 42},
			Disks:     []api.MirrorDisk{{Host: "a", Device: "/dev/sdb", State: api.DiskSole, Repaired: 3, Errors: 4, LatencySeconds: 0.25}, {Host: "b", State: api.DiskUnknown}},
			Witness:   api.MirrorWitness{OK: true, Holder: "a"},
			LastScrub: &api.MirrorScrub{At: time.Unix(2e9, 0), Mismatches: make([]api.MirrorRange, 2)},
		},
		VMs: []api.VMStatus{
			{VM: db, Is: api.IsProtected, SurvivesHost: true, State: api.StateOK, RunsOn: "a", CopyOn: "b", LastBackup: new(time.Unix(2e9, 0))},
			{VM: api.VM{Name: "web", Role: "secondary"}, Is: api.IsProtected, SurvivesHost: true, State: api.StateOK},
			{VM: api.VM{Name: "off"}, Is: api.IsOff, Availability: api.VMOff, State: api.StateOK},
			{VM: api.VM{Name: "solo", Live: true, Unprotected: true}, Is: api.IsChosen, State: api.StateWarning},
		},
	}}
}

func scrape(t *testing.T, f Facts) string {
	t.Helper()
	w := httptest.NewRecorder()
	New(func(context.Context) Facts { return f }).ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	if w.Code != 200 {
		t.Fatalf("status %d: %s", w.Code, w.Body)
	}
	return w.Body.String()
}

// expect wants each line of want in text, or, with a "-" before it, no line that begins so.
func expect(t *testing.T, text, want string) {
	t.Helper()
	for line := range strings.Lines(strings.TrimSpace(want) + "\n") {
		line, absent := strings.CutPrefix(strings.TrimLeft(line, "\t"), "-")
		if absent {
			line = strings.TrimSpace(line)
		}
		if strings.Contains(text, "\n"+line) == absent {
			t.Errorf("absent should be %v: %s", absent, line)
		}
	}
}

func promtool(t *testing.T, in string, args ...string) {
	t.Helper()
	inputs.Note(args...)
	cmd := exec.CommandContext(t.Context(), "promtool", args...)
	cmd.Stdin = strings.NewReader(in)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("promtool %s: %v\n%s", args, err, out)
	}
}

func TestVolumeSpace(t *testing.T) {
	expect(t, scrape(t, clinic()), "duet_volume_size_bytes 900\nduet_volume_free_bytes 300")
	expect(t, scrape(t, Facts{Status: api.Status{VolumeBytes: 900}}), "duet_volume_free_bytes 0")
	expect(t, scrape(t, Facts{}), "-duet_volume_")
}

func TestScrape(t *testing.T) {
	text := scrape(t, clinic())
	promtool(t, text, "check", "metrics")
	expect(t, text, `
		duet_host_info{host="a",partner="b",version="1"} 1
		duet_partner_up 1
		duet_pair_state{state="warning"} 1
		duet_component_state{host="",kind="cable",name="",state="failed"} 1
		duet_component_state{host="",kind="cable",name="",state="ok"} 0
		duet_vm_info{condition="protected",primary="a",secondary="b",vm="db"} 1
		duet_vm_state{state="ok",vm="db"} 1
		duet_vm_memory_bytes{vm="db"} 2.097152e+06
		duet_vm_failovers_total{vm="db"} 2
		duet_vm_restarts_total{vm="db"} 1
		duet_vm_last_backup_timestamp_seconds{vm="db"} 2e+09
		-duet_vm_last_backup_timestamp_seconds{vm="web"}
		duet_vm_switchovers_total{vm="db"} 0
		duet_vm_cpu_seconds_total{vm="db"} 1.5
		duet_vm_disk_read_bytes_total{vm="db"} 11
		duet_vm_disk_written_bytes_total{vm="db"} 12
		duet_vm_network_receive_bytes_total{vm="db"} 13
		duet_vm_network_transmit_bytes_total{vm="db"} 14
		duet_vm_log_bytes_total{vm="db"} 15
		duet_vm_lag_seconds{vm="db"} 0.003
		duet_vm_cpus{protection="checkpoints",vm="db"} 4
		duet_vm_checkpoints_total{vm="db"} 7
		duet_vm_checkpoint_pages_total{vm="db"} 70
		duet_vm_checkpoint_pause_p99_seconds{vm="db"} 0.004
		duet_vm_slowed_ratio{vm="db"} 0.25
		-duet_vm_checkpoints_total{vm="solo"}
		duet_vm_delay_median_seconds{vm="db"} 0.0005
		duet_vm_delay_p99_seconds{vm="db"} 0.002
		duet_vm_protection_wanted{vm="db"} 1
		duet_vm_protection_wanted{vm="off"} 0
		duet_vm_protection_wanted{vm="solo"} 0
		duet_vm_protected{vm="solo"} 0
		duet_vm_protected{vm="web"} 1
		duet_vm_running_here{vm="web"} 0
		-duet_vm_cpu_seconds_total{vm="web"}
		-duet_vm_lag_seconds{vm="solo"}`)
}

func TestBadFactsCostOnlyThemselves(t *testing.T) {
	f := clinic()
	db := &f.Status.VMs[0]
	db.LagMS, db.Counters.GuestThreadMS, db.Counters.Added.MedianMS = math.NaN(), -1, 1e300
	f.Status.Components = append(f.Status.Components, f.Status.Components[0],
		api.Component{Kind: "path", Name: "\xff"}, api.Component{Kind: "path", Name: "\"} 1\nup 0", State: api.StateOK})
	text := scrape(t, f)
	promtool(t, text, "check", "metrics")
	expect(t, text, `
		-duet_vm_lag_seconds
		-duet_vm_cpu_seconds_total{vm="db"}
		-duet_vm_delay_median_seconds
		-up 0
		duet_component_state{host="",kind="path",name="\"} 1\nup 0",state="ok"} 1
		duet_vm_log_bytes_total{vm="db"} 15`)
}

func TestMirror(t *testing.T) {
	f := clinic()
	f.Status.VMs = []api.VMStatus{
		{VM: api.VM{Name: "db", Live: true, Replicated: true, LagMS: 3}, Is: api.IsCopying},
		{VM: api.VM{Name: "web", Role: "secondary", Replicated: true}, Is: api.IsCopying},
	}
	expect(t, scrape(t, f), `
		duet_mirror_in_sync 0
		duet_mirror_witness_up 0
		duet_mirror_disk_info{device="/dev/sdb",host="a",state="sole"} 1
		duet_mirror_repaired_total{host="a"} 3
		-duet_mirror_repaired_total{host="b"}
		duet_mirror_disk_errors_total{host="a"} 4
		duet_mirror_disk_latency_seconds{host="a"} 0.25
		-duet_mirror_disk_latency_seconds{host="b"}
		duet_mirror_resync_left_bytes 500
		duet_mirror_resync_left_seconds 42
		duet_mirror_scrub_mismatches 2
		duet_vm_protected{vm="db"} 0
		duet_vm_protected{vm="web"} 0
		duet_vm_lag_seconds{vm="db"} 0.003`)
	f.Status.Mirror.Disks = []api.MirrorDisk{{Host: "a", State: api.DiskPaired, Replacement: "/dev/sdd"}, {Host: "b", State: api.DiskPaired}}
	expect(t, scrape(t, f), "duet_mirror_in_sync 1")
	expect(t, scrape(t, Facts{}), "-duet_mirror_")
}

func TestRules(t *testing.T) {
	promtool(t, "", "check", "rules", "--lint-fatal", manual+"duet-rules.yml")
	promtool(t, "", "test", "rules", "testdata/rules_test.yml")
}

// TestManual wants rules and manual to name only what is exported, and the manual all of it.
func TestManual(t *testing.T) {
	tier.In(t, "check")
	read := func(name string) string {
		b, err := os.ReadFile(manual + name)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	text, page := scrape(t, clinic()), read("metrics.md")
	named := regexp.MustCompile(`\b(duet_\w+)(?:\{([^}]*)\})?`).FindAllStringSubmatch(read("duet-rules.yml")+page, -1)
	for _, m := range regexp.MustCompile("`((?:vm|host|pair|partner|component)_\\w+)`").FindAllStringSubmatch(page, -1) {
		named = append(named, []string{"", "duet_" + m[1], ""})
	}
	for _, m := range named {
		if !regexp.MustCompile(`(?m)^` + m[1] + `[{ ].*` + regexp.QuoteMeta(m[2])).MatchString(text) {
			t.Errorf("%s{%s} isn't exported", m[1], m[2])
		}
	}
	for _, m := range regexp.MustCompile(`# TYPE duet_(\w+)`).FindAllStringSubmatch(text, -1) {
		if !strings.Contains(page, "`"+m[1]+"`") {
			t.Errorf("the manual lacks %s", m[1])
		}
	}
}
