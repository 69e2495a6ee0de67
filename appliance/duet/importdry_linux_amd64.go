package main

import (
	"encoding/json"
	"errors"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/boot/moving"
	"github.com/duet-ft/duet/hvd/daemon/vmimport"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
	"github.com/duet-ft/duet/hvd/volume"
)

// checkPlan refuses a plan as a host would.
func checkPlan(p vmimport.Plan) error {
	text, _ := json.Marshal(p.Definition()) // its fields came from JSON
	def, err := volume.ParseDefinition(text)
	for i := range def.Disks {
		def.Disks[i].State = "" // Create sets it
	}
	if err == nil {
		err = def.Check()
	}
	if err != nil {
		return errors.New(vmimport.WithoutPlace(&api.Error{Line: err.Error()}).Error())
	}
	return nil
}

// inspect reads the guest's kernel, initrd and configuration. What doesn't stop the boot is a note.
func (f *forecast) inspect(p *vmimport.Plan, image *formats.Image) {
	cmdline, _ := p.Fields["cmdline"].(string)
	var err error
	by, ownLoader := vmimport.Loaders[f.boot]
	if ownLoader {
		f.boots = "its own boot loader, by " + by
	} else if f.boots, err = boot.Look(image.Disk(), image.Size, cmdline); err != nil {
		f.obstacles = append(f.obstacles, err.Error())
		return
	}
	macs := macsOf(*p)
	findings, err := boot.Moving(image.Disk(), image.Size, moving.Machine{
		Name: p.Name, MAC: macs[0], MoreMACs: macs[1:], Cmdline: cmdline, Disks: len(p.Disks), Firmware: ownLoader,
	})
	if err != nil {
		p.Notes = append(p.Notes, "the guest's drivers and configuration aren't checked: "+err.Error())
	}
	for _, found := range findings {
		if line := found.Text + ". " + found.Cure; found.Effect == moving.NoStart {
			f.obstacles = append(f.obstacles, line)
		} else {
			p.Notes = append(p.Notes, line)
		}
	}
}
