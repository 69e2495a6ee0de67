package main

import (
	"encoding/json"
	"errors"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/vmimport"
	"github.com/duet-ft/duet/hvd/volume"
)

// checkPlan refuses a plan as a host would.
func checkPlan(definition object) error {
	text, _ := json.Marshal(definition) // its fields came from JSON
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
