//go:build !linux

package main

import "github.com/duet-ft/duet/hvd/diskimage/formats"

// inspect can't read the guest here, as hvd/boot builds only for Linux.
func (f *forecast) inspect(*plan, *formats.Image) {
	f.boots = "not checked: only duet for Linux reads the guest's kernel and drivers"
}
