package vmimport

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/ovf"
)

var current = api.Host{MaxCPUs: 8, SATA: "ok"}

func TestWindowsIsNotPlannedAsLinux(t *testing.T) {
	for system, windows := range map[string]bool{"debian12-64": false, "windows2019srvNext-64": true, "windows2019srv-64": true} {
		plan := func(cpus int, fix bool) Plan {
			m, err := ovf.ParseVMX(fmt.Appendf(nil, "guestOS = %q\nnumvcpus = \"%d\"\nmemSize = \"4096\"\n"+
				"scsi0.present = \"TRUE\"\nscsi0:0.present = \"TRUE\"\nscsi0:0.fileName = \"c.vmdk\"\n", system, cpus))
			if err != nil {
				t.Fatal(err)
			}
			return NewPlan(m, current, Options{Name: "sql", Fix: fix, TimeZone: "Europe/Berlin"}, nil)
		}
		for field, value := range map[string]string{"protection": api.ProtectionCheckpoints, "disk_bus": "sata", "rtc": "Europe/Berlin"} {
			if got := plan(1, false).Fields[field]; (got == value) != windows {
				t.Errorf("%s with one vCPU gets %s=%v", system, field, got)
			}
		}
		if notes := strings.Join(plan(4, false).Notes, "\n"); strings.Contains(notes, "protection=lockstep") == windows {
			t.Errorf("%s with four vCPUs is told:\n%s", system, notes)
		}
		if boot, why := plan(4, true).Boot(false, true); (boot == "bios") != windows {
			t.Errorf("%s with --fix gets boot=%s: %s", system, boot, why)
		}
	}
}

func TestWhatWindowsGets(t *testing.T) {
	for _, c := range []struct {
		host         api.Host
		zone         string
		patch        object
		fields, said string
	}{
		{current, "Asia/Tokyo", nil, "checkpoints sata Asia/Tokyo", "the time zone of your computer"},
		{current, "", nil, "checkpoints sata <nil>", "its clock has UTC"},
		{current, "../etc/passwd", nil, "checkpoints sata <nil>", "its clock has UTC"},
		{current, "Asia/Tokyo", object{"protection": "lockstep", "disk_bus": "virtio", "rtc": "UTC"}, "lockstep virtio UTC", "only if it has done so before"},
		{current, "Asia/Tokyo", object{"protection": nil, "disk_bus": nil, "rtc": nil}, "<nil> <nil> <nil>", "never tried"},
		{current, "", object{"output": "received"}, "<nil> sata <nil>", "NetKVM"},
		{api.Host{}, "", nil, "checkpoints <nil> <nil>", "no-start Windows starts from a virtio disk only if it has done so before. It needs SATA disks, but this host's release"},
		{api.Host{SATA: "host b is old"}, "", nil, "checkpoints <nil> <nil>", "but host b is old"},
	} {
		p := NewPlan(ovf.Machine{Windows: true}, c.host, Options{TimeZone: c.zone}, c.patch)
		fields, said := fmt.Sprintf("%v %v %v", p.Fields["protection"], p.Fields["disk_bus"], p.Fields["rtc"]), fmt.Sprint(p.Notes, p.Findings)
		if fields != c.fields || !strings.Contains(said, c.said) || (len(p.Findings) == 0) != (c.host.SATA == "ok") {
			t.Errorf("%+v: %s, %s", c.patch, fields, said)
		}
	}
}

func TestDiskCountsForMoreThanDescription(t *testing.T) {
	for on, want := range map[diskimage.Installed][2]string{ // without and with Windows in the description
		{}:                             {"", "windows"},
		{Windows: "NTFS"}:              {"windows", "windows"},
		{Linux: true}:                  {"linux", "linux"},
		{Windows: "NTFS", Linux: true}: {"linux", "windows"},
	} {
		for i, described := range []bool{false, true} {
			if p := (Plan{was: ovf.Machine{Windows: described}, sight: sight{Installed: on}}); p.System() != want[i] {
				t.Errorf("%+v, described as Windows: %t: %q", on, described, p.System())
			}
		}
	}
}

func TestPlanNamesAndMapsNetworks(t *testing.T) {
	m := ovf.Machine{MACs: []string{"a", "b", ""}, Networks: []string{"DMZ", "Büro a=b", "DMZ"}}
	for _, c := range []struct {
		vlans       map[string]int
		patch, want string
	}{
		{nil, `{}`, `network card 1 was on the network "DMZ", and is on the hosts' network`},
		{map[string]int{"DMZ": 0}, `{}`, `"DMZ", and is on the hosts' network here network card 2`},
		{map[string]int{"dmz": 20}, `{}`, `"more_nics":[{"mac":"b"},{"vlan":20}],"vlan":20}`},
		{map[string]int{"Bu\u0308ro a=b": 30, "DMZ": 0}, `{}`, `"more_nics":[{"mac":"b","vlan":30},{}]}`},
		{map[string]int{"DMZ": 20}, `{"vlan":null,"more_nics":[{"mac":"b"},{"vlan":5}]}`, `"more_nics":[{"mac":"b"},{"vlan":5}]}`},
		{map[string]int{"DMZ": 20, "Büro a=b": 30}, `{"mac":"b","more_nics":[]}`, `"more_nics":[],"vlan":30}`},
		{map[string]int{"DMZ": 20}, `{"more_nics":[{}]}`, "isn't clear which network card 2 was on"},
		{map[string]int{"LAN": 20}, `{}`, `no network "LAN", but on "DMZ", "Büro a=b"`},
		{map[string]int{"DMZ": 4095}, `{}`, "4094"},
		{map[string]int{"DMZ": 1, "dmz": 2}, `{}`, "two VLANs"},
	} {
		var patch object
		if err := json.Unmarshal([]byte(c.patch), &patch); err != nil {
			t.Fatal(err)
		}
		p := NewPlan(m, current, Options{VLANs: c.vlans}, patch)
		fields, _ := json.Marshal(p.Fields)
		got := fmt.Sprint(string(fields), p.Notes)
		if err := p.Check(); err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%v %s: %s", c.vlans, c.patch, got)
		}
	}
}
