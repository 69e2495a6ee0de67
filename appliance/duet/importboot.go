package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/duet-ft/duet/hvd/api"
)

// firmware is the value of boot with which the guest's own boot loader starts it.
const firmware = "firmware"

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

// chooseBoot has a VM boot as it did, unless the command line says how. It isn't a part of the plan, as an archive in a pipe shows its first disk only
// after the VM is defined. efi says that this has an EFI system partition.
func chooseBoot(ctx context.Context, e env, p plan, efi bool) error {
	if _, told := p.fields["boot"]; told {
		return nil
	}
	why := "it started by UEFI before"
	if !p.uefi {
		why = "its first disk has an EFI system partition"
	}
	if !p.wantsFirmware(efi) {
		fmt.Fprintf(e.notes, "VM %s boots directly: the host loads its kernel, as nothing says that it started by UEFI\n", p.name)
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	v, err := e.client.VM(ctx, p.name)
	if err != nil {
		return err
	}
	_, err = e.client.Redefine(ctx, p.name, []byte(`{"boot": "firmware"}`))
	switch old := tooOld(err, v); {
	case old != "":
		fmt.Fprintf(e.notes, "VM %s boots directly, though %s: the release of %s has no firmware. After an update: duet vm set %[1]s boot=firmware\n", p.name, why, old)
	case err != nil:
		return err
	case p.fields["cmdline"] != nil:
		fmt.Fprintf(e.notes, "VM %s boots by UEFI firmware, as %s, so cmdline has no effect; with boot=direct it has\n", p.name, why)
	default:
		fmt.Fprintf(e.notes, "VM %s boots by UEFI firmware, as %s; with boot=direct the host loads its kernel\n", p.name, why)
	}
	return nil
}
