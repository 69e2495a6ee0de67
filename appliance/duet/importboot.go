package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
)

// The values of boot.
const direct, firmware, bios = "direct", "firmware", "bios"

// mayBeOld says that a definition was refused as hosts do whose release doesn't know one of its fields, or changes no definitions at all.
func mayBeOld(err error) bool {
	refused := (*api.Error)(nil)
	return errors.As(err, &refused) && refused.Reason != api.ReasonNoMemory && (refused.Reason == api.ReasonOlderPartner ||
		slices.Contains([]int{http.StatusBadRequest, http.StatusNotFound, http.StatusMethodNotAllowed}, refused.Status))
}

// tooOld says which host has refused firmware or further network cards because its release is older than they are; "" for any other error. v is any VM
// as the host tells it: a release that knows these lists the cards.
func tooOld(err error, v api.VM) string {
	switch refused := (*api.Error)(nil); {
	case errors.As(err, &refused) && refused.Reason == api.ReasonOlderPartner:
		return "the other host"
	case mayBeOld(err) && v.NICs == nil:
		return "this host"
	}
	return ""
}

// boot says how the VM boots here, and why. first is its first disk, or nil if that is empty.
func (p plan) boot(e env, m *formats.Machine, first *formats.Image) (boot, why string) {
	if boot, told := p.fields["boot"]; told {
		return strings.ToLower(strings.TrimSpace(fmt.Sprint(boot))), ""
	}
	switch uefi, hasBIOS := m.Firmware(first); {
	case m.UEFI:
		return firmware, "it started by UEFI before"
	case uefi:
		return firmware, "its first disk has an EFI system partition"
	case !hasBIOS:
		return direct, "nothing says that it started by UEFI, and no BIOS could start it"
	case e.sectorBytes() > 512:
		return direct, "--sector-size is for all its disks, and a BIOS can't start one with such sectors"
	case p.fields["cmdline"] != nil || e.mends != nil:
		return direct, "only then do cmdline and --fix reach its kernel (boot=bios starts its own boot loader)"
	case m.BIOS:
		return bios, "it started by a BIOS before"
	}
	return bios, "its first disk has a boot sector"
}

// chooseBoot has a VM boot as it did, unless the command line says how. It isn't a part of the
// plan, as an archive in a pipe shows its first disk only after the VM is defined.
func chooseBoot(ctx context.Context, e env, p plan, m *formats.Machine, first *formats.Image) error {
	if _, told := p.fields["boot"]; told {
		return nil
	}
	boot, why := p.boot(e, m, first)
	if boot == direct {
		fmt.Fprintf(e.notes, "VM %s boots directly: the host loads its kernel, as %s\n", p.name, why)
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	v, err := e.client.VM(ctx, p.name)
	if err != nil {
		return err
	}
	_, err = e.client.Redefine(ctx, p.name, fmt.Appendf(nil, `{"boot": %q}`, boot))
	old := tooOld(err, v)
	if old == "" && boot == bios && mayBeOld(err) { // the release between has firmware, but no BIOS
		old = "this host"
	}
	switch by := bootsBy[boot]; {
	case old != "":
		fmt.Fprintf(e.notes, "VM %s boots directly, though %s: the release of %s lacks %s. After an update: duet vm set %[1]s boot=%[5]s\n", p.name, why, old, by, boot)
	case err != nil:
		return err
	case p.fields["cmdline"] != nil:
		fmt.Fprintf(e.notes, "VM %s boots by %s, as %s, so cmdline has no effect; with boot=direct it has\n", p.name, by, why)
	default:
		fmt.Fprintf(e.notes, "VM %s boots by %s, as %s; with boot=direct the host loads its kernel\n", p.name, by, why)
	}
	return nil
}

var bootsBy = map[string]string{firmware: "UEFI firmware", bios: "a BIOS"}
