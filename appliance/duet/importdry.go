package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
)

// The most that a VM can have on any pair.
const maxCPUs, maxDisks = 8, 16

// forecast is what a dry run has found out about the guest.
type forecast struct {
	firmware  bool     // it would boot by that
	boots     string   // what would start, or why that is unknown
	obstacles []string // what would keep it from booting
}

// dryRun prints the VM that an import would make. It fails if that wouldn't boot.
func dryRun(e env, p plan, m *formats.Machine, path string) error {
	p.giveCPUs(api.Host{MaxCPUs: maxCPUs, MaxCPUsWhy: "no VM can have more"})
	f := forecast{firmware: p.wantsFirmware(false)}
	for {
		i, image, err := m.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		p.disks[i].SizeBytes = max(p.disks[i].SizeBytes, diskSize(uint64(m.Disks[i].Size)))
		if image.Note != "" {
			p.notes = append(p.notes, image.Note)
		}
		if i == 0 {
			if f, err = foresee(&p, image); err != nil {
				return fmt.Errorf("%s: %w", path, err)
			}
		}
	}
	if p.disks[0].empty {
		f.obstacles = append(f.obstacles, "its first disk is empty")
	}
	if len(p.disks) > maxDisks {
		f.obstacles = append(f.obstacles, fmt.Sprintf("it has %d disks, and a VM can have %d", len(p.disks), maxDisks))
	}
	if err := table(e.out, func(w io.Writer) { printForecast(w, p, m, f) }); err != nil {
		return err
	}
	if len(f.obstacles) > 0 {
		return fmt.Errorf("VM %s wouldn't boot as it is; nothing was imported", p.name)
	}
	return nil
}

// foresee looks at the first disk as the host will.
func foresee(p *plan, image *formats.Image) (forecast, error) {
	s, err := image.Sample()
	if err != nil {
		return forecast{}, err
	}
	f := forecast{firmware: p.wantsFirmware(s.EFI())}
	switch {
	case f.firmware && !s.EFI():
		f.obstacles = []string{"its first disk has no EFI system partition; with boot=direct the host loads its kernel"}
	case image.Disk() == nil:
		f.boots = "not checked: the disk can only be read in order; unpack it into a file, and name that"
	default:
		f.inspect(p, image)
	}
	return f, nil
}

func printForecast(w io.Writer, p plan, m *formats.Machine, f forecast) {
	row := func(name string, values ...string) {
		for _, v := range values {
			if v != "" {
				fmt.Fprintf(w, "%s\t%s\n", name, api.OneLine(v))
			}
		}
	}
	memory := fmt.Sprint(p.fields["memory_mib"])
	if n, ok := p.fields["memory_mib"].(int); ok {
		memory = sizeText(uint64(n) << 20)
	}
	row("name", p.name)
	row("memory", memory)
	row("processors", fmt.Sprint(cmp.Or(p.fields["cpus"], 1)))
	row("old firmware", p.oldFirmware())
	row("boot", map[bool]string{false: "direct", true: firmware}[f.firmware])
	for _, mac := range p.macs() {
		row("network card", cmp.Or(mac, "a new MAC address"))
	}
	for i, d := range p.disks {
		from := ", from " + m.Disks[i].File
		switch {
		case d.empty:
			from = ", empty"
		case len(p.disks) == 1:
			from = ""
		}
		row("disk "+d.Name, sizeText(d.SizeBytes)+from)
	}
	row("left out", m.LeftOut...)
	row("note", p.notes...)
	row("starts", f.boots)
	row("won't boot", f.obstacles...)
}

// macs has the address of each network card; "" where the host chooses one.
func (p plan) macs() []string {
	var cards struct {
		MAC  string
		More []api.NIC `json:"more_nics"`
	}
	b, _ := json.Marshal(p.fields) // they came from JSON
	_ = json.Unmarshal(b, &cards)  // the host judges values of other types
	list := []string{cards.MAC}
	for _, n := range cards.More {
		list = append(list, n.MAC)
	}
	return list
}

// wantsFirmware says how the VM boots. efi says that its first disk has an EFI system partition.
func (p plan) wantsFirmware(efi bool) bool {
	if boot, told := p.fields["boot"]; told {
		return strings.EqualFold(strings.TrimSpace(fmt.Sprint(boot)), firmware)
	}
	return p.uefi || efi
}

func (p plan) oldFirmware() string {
	switch {
	case p.uefi:
		return "UEFI"
	case p.bios:
		return "BIOS"
	}
	return "unknown"
}
