package main

import (
	"encoding/json"
	"errors"

	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/boot/moving"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
	"github.com/duet-ft/duet/hvd/volume"
)

// check refuses a plan as a host would.
func (p plan) check() error {
	text, _ := json.Marshal(p.definition(false)) // its fields came from JSON
	def, err := volume.ParseDefinition(text)
	if err == nil {
		err = def.Check()
	}
	if err != nil {
		return errors.New(place.ReplaceAllString(err.Error(), "")) // the user has written no JSON
	}
	return nil
}

// inspect reads the guest's kernel, initrd and configuration. What doesn't stop the boot is a note.
func (f *forecast) inspect(p *plan, image *formats.Image) {
	cmdline, _ := p.fields["cmdline"].(string)
	var err error
	by, ownLoader := bootsBy[f.boot]
	if ownLoader {
		f.boots = "its own boot loader, by " + by
	} else if f.boots, err = boot.Look(image.Disk(), image.Size, cmdline); err != nil {
		f.obstacles = append(f.obstacles, err.Error())
		return
	}
	macs := p.macs()
	findings, err := boot.Moving(image.Disk(), image.Size, moving.Machine{
		Name: p.name, MAC: macs[0], MoreMACs: macs[1:], Cmdline: cmdline, Disks: len(p.disks), Firmware: ownLoader,
	})
	if err != nil {
		p.notes = append(p.notes, "the guest's drivers and configuration aren't checked: "+err.Error())
	}
	for _, found := range findings {
		if line := found.Text + ". " + found.Cure; found.Effect == moving.NoStart {
			f.obstacles = append(f.obstacles, line)
		} else {
			p.notes = append(p.notes, line)
		}
	}
}
