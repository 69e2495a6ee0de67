//go:build !(linux && amd64)

package main

import (
	"github.com/duet-ft/duet/hvd/daemon/vmimport"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
)

// checkPlan can't judge a plan here, as hvd/volume doesn't build.
func checkPlan(vmimport.Plan) error { return nil }

// inspect can't read the guest here, as hvd/boot builds only for Linux on x86-64.
func (f *forecast) inspect(*vmimport.Plan, *formats.Image) {
	f.boots = "not checked: only duet for Linux on x86-64 checks the fields, and reads the guest's kernel and drivers"
}
