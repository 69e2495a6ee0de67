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

// The limits of a VM on any pair.
const maxCPUs, maxDisks, minMemoryMiB = 8, 16, 32

// forecast is what a dry run has found out about the guest.
type forecast struct {
	boot      string   // as in a definition
	why       string   // it is chosen; "" if the user has
	boots     string   // what would start, or why that is unknown
	obstacles []string // what would keep it from booting
}

// dryRun prints the VM that an import would make. It fails if that wouldn't boot.
func dryRun(e env, p plan, m *formats.Machine, path string) error {
	p.giveCPUs(api.Host{MaxCPUs: maxCPUs, MaxCPUsWhy: "no VM can have more"})
	if err := p.check(); err != nil {
		return err
	}
	var f forecast
	f.boot, f.why = p.boot(e, m, nil)
	for {
		i, image, err := m.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		p.disks[i].SizeBytes = max(p.disks[i].SizeBytes, diskSize(uint64(m.Disks[i].Size)))
		p.disks[i].sectorBytes = cmp.Or(e.sectorBytes(), image.SectorSize())
		if image.Note != "" {
			p.notes = append(p.notes, image.Note)
		}
		if i == 0 {
			f.boot, f.why = p.boot(e, m, image)
			if err := f.foresee(&p, image); err != nil {
				return fmt.Errorf("%s: %w", path, err)
			}
		}
	}
	if p.disks[0].empty {
		f.obstacles = append(f.obstacles, "its first disk is empty")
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
func (f *forecast) foresee(p *plan, image *formats.Image) error {
	s, err := image.Sample()
	if err != nil {
		return err
	}
	switch {
	case f.boot == firmware && !s.EFI():
		f.obstacles = []string{"its first disk has no EFI system partition; with boot=direct the host loads its kernel"}
	case f.boot == bios && !s.BIOS(p.disks[0].sectorBytes):
		f.obstacles = []string{"its first disk has no boot sector that a BIOS can read; with boot=direct the host loads its kernel"}
	case image.Disk() == nil:
		f.boots = "not checked: the disk can only be read in order; unpack it into a file, and name that"
	default:
		f.inspect(p, image)
	}
	return nil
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
	row("old firmware", oldFirmware(m))
	row("boot", strings.TrimSuffix(f.boot+", as "+f.why, ", as "))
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
		if d.sectorBytes > 512 {
			from += fmt.Sprintf(", with sectors of %d bytes", d.sectorBytes)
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

func oldFirmware(m *formats.Machine) string {
	switch {
	case m.UEFI:
		return "UEFI"
	case m.BIOS:
		return "BIOS"
	}
	return "unknown"
}
