package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/vmimport"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
	"github.com/duet-ft/duet/hvd/volume/vmfield"
)

// The values of boot.
const firmware, bios = "firmware", "bios"

// forecast is what a dry run has found out about the guest.
type forecast struct {
	boot      string                // as in a definition
	why       string                // it is chosen; "" if the user has
	boots     string                // what would start, or why that is unknown
	obstacles []string              // what would keep it from booting
	sectors   [vmfield.MaxDisks]int // of each disk, in bytes
}

// dryRun prints the VM that an import would make. It fails if that wouldn't boot.
func dryRun(e env, p vmimport.Plan, m *formats.Machine, path string) error {
	if err := checkPlan(p); err != nil {
		return err
	}
	var f forecast
	f.boot, f.why = p.Boot(m.Firmware(nil))
	for {
		i, image, err := m.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		p.Disks[i].SizeBytes = max(p.Disks[i].SizeBytes, vmimport.DiskSize(uint64(m.Disks[i].Size)))
		f.sectors[i] = cmp.Or(e.sectorBytes(), image.SectorSize())
		if image.Note != "" {
			p.Notes = append(p.Notes, image.Note)
		}
		if i == 0 {
			f.boot, f.why = p.Boot(m.Firmware(image))
			if err := f.foresee(&p, image); err != nil {
				return fmt.Errorf("%s: %w", path, err)
			}
		}
	}
	if m.Disks[0].File == "" {
		f.obstacles = append(f.obstacles, "its first disk is empty")
	}
	if err := table(e.out, func(w io.Writer) { printForecast(w, p, m, f) }); err != nil {
		return err
	}
	if len(f.obstacles) > 0 {
		return fmt.Errorf("VM %s wouldn't boot as it is; nothing was imported", p.Name)
	}
	return nil
}

// foresee looks at the first disk as the host will.
func (f *forecast) foresee(p *vmimport.Plan, image *formats.Image) error {
	s, err := image.Sample()
	if err != nil {
		return err
	}
	switch {
	case f.boot == firmware && !s.EFI():
		f.obstacles = []string{"its first disk has no EFI system partition; with boot=direct the host loads its kernel"}
	case f.boot == bios && !s.BIOS(f.sectors[0]):
		f.obstacles = []string{"its first disk has no boot sector that a BIOS can read; with boot=direct the host loads its kernel"}
	case image.Disk() == nil:
		f.boots = "not checked: the disk can only be read in order; unpack it into a file, and name that"
	default:
		f.inspect(p, image)
	}
	return nil
}

func printForecast(w io.Writer, p vmimport.Plan, m *formats.Machine, f forecast) {
	row := func(name string, values ...string) {
		for _, v := range values {
			if v != "" {
				fmt.Fprintf(w, "%s\t%s\n", name, api.OneLine(v))
			}
		}
	}
	memory := fmt.Sprint(p.Fields["memory_mib"])
	if n, ok := p.Fields["memory_mib"].(int); ok {
		memory = sizeText(uint64(n) << 20)
	}
	row("name", p.Name)
	row("memory", memory)
	row("processors", fmt.Sprint(cmp.Or(p.Fields["cpus"], 1)))
	row("old firmware", oldFirmware(m))
	row("boot", strings.TrimSuffix(f.boot+", as "+f.why, ", as "))
	for _, mac := range macsOf(p) {
		row("network card", cmp.Or(mac, "a new MAC address"))
	}
	for i, d := range p.Disks {
		from := ", from " + m.Disks[i].File
		switch {
		case m.Disks[i].File == "":
			from = ", empty"
		case len(p.Disks) == 1:
			from = ""
		}
		if f.sectors[i] > 512 {
			from += fmt.Sprintf(", with sectors of %d bytes", f.sectors[i])
		}
		row("disk "+d.Name, sizeText(d.SizeBytes)+from)
	}
	row("left out", m.LeftOut...)
	row("note", p.Notes...)
	row("starts", f.boots)
	row("won't boot", f.obstacles...)
}

// macsOf has the address of each network card; "" where the host chooses one.
func macsOf(p vmimport.Plan) []string {
	var cards struct {
		MAC  string
		More []api.NIC `json:"more_nics"`
	}
	b, _ := json.Marshal(p.Fields) // they came from JSON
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
