package define

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/settings"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/volume/vmfield"
)

// Pending describes a VM's pending changes. Viewers read that, so cloud-init's values are left out.
func Pending(def volume.Definition) (list []api.PendingChange) {
	p, next := def.Pending, def.Next()
	if p == nil {
		return nil
	}
	for _, path := range slices.Sorted(maps.Keys(p.Fields)) {
		name := cmp.Or(vmfield.Find(path).Word, path)
		line := fmt.Sprintf("%s from %s to %s", name, valueText(def, path), valueText(next, path))
		if strings.HasPrefix(path, "cloud_init.") {
			line = path + " changes"
		}
		list = append(list, api.PendingChange{Field: path, Line: line})
	}
	for _, k := range p.Add {
		line := fmt.Sprintf("disk %s (%s) is added", k.Name, settings.SizeText(k.SizeBytes))
		list = append(list, api.PendingChange{Field: "disks." + k.Name, Line: line})
	}
	for _, k := range def.Disks {
		if slices.Contains(p.Delete, k.Name) {
			line := fmt.Sprintf("disk %s (%s) is deleted, with all its data", k.Name, settings.SizeText(k.SizeBytes))
			list = append(list, api.PendingChange{Field: "disks." + k.Name, Line: line, Deletes: true})
		}
	}
	return list
}

// valueText returns a field's value for people.
func valueText(def volume.Definition, path string) string {
	value := string(def.Value(path))
	switch parts := strings.Split(path, "."); {
	case path == "memory_mib":
		return settings.SizeText(uint64(def.MemoryMiB) << 20)
	case parts[0] == "disks":
		return def.Bus(parts[1])
	case path == "more_nics" && value != "":
		return cardsText(def.MoreNICs)
	case value == "{}":
		return "configured"
	case value == "" && (path == "cpu" || path == "protection" || path == "kernel"):
		return "the default"
	case value == "":
		return cmp.Or(vmfield.Find(path).Default, "none")
	case path == "cmdline":
		return fmt.Sprintf("%q", def.Cmdline)
	}
	return strings.Trim(value, `"`)
}

func cardsText(cards []volume.NICDef) string {
	var list []string
	for _, n := range cards {
		text := n.MAC
		if n.VLAN != 0 {
			text += fmt.Sprint(" VLAN ", n.VLAN)
		}
		if n.MTU != 0 {
			text += fmt.Sprint(" MTU ", n.MTU)
		}
		if n.Disconnected {
			text += " disconnected"
		}
		list = append(list, text)
	}
	return strings.Join(list, ", ")
}
