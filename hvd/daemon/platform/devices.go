package platform

import (
	"bufio"
	"bytes"
	"compress/gzip"
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/checkup"
)

// pciIDs is the PCI ID Project's list of names, under the 3-clause BSD licence. pciids/update.sh makes the file.
//
//go:embed pciids/pci.ids.gz
var pciIDs []byte

// pciKinds are the classes of devices that a host may need (PCI Code and ID Assignment Specification, chapter 1). Every server has
// dozens of others without a driver, and needs none of them.
var pciKinds = map[string]string{"01": "disk controller", "02": "network card"}

// undriven lists the disk controllers and network cards in a directory of sysfs for which this kernel has no driver.
func undriven(dir string) (found []checkup.Device) {
	entries, _ := os.ReadDir(dir) // a computer without PCI has none
	for _, e := range entries {
		read := func(name string) string {
			b, _ := os.ReadFile(filepath.Join(dir, e.Name(), name)) // a device that has gone has no class
			return strings.TrimPrefix(strings.TrimSpace(string(b)), "0x")
		}
		class := read("class")
		kind := pciKinds[class[:min(2, len(class))]]
		if _, err := os.Lstat(filepath.Join(dir, e.Name(), "driver")); err != nil && kind != "" {
			found = append(found, checkup.Device{Address: e.Name(), Kind: kind, Name: pciName(read("vendor"), read("device"))})
		}
	}
	return found
}

// pciName names a device as lspci -nn does, given its numbers in four hexadecimal digits each.
func pciName(vendor, device string) string {
	maker, model := "", ""
	if r, err := gzip.NewReader(bytes.NewReader(pciIDs)); err == nil {
		for lines := bufio.NewScanner(r); model == "" && lines.Scan(); {
			line := lines.Text()
			if name, ok := strings.CutPrefix(line, vendor+"  "); ok {
				maker = name
			} else if name, ok := strings.CutPrefix(line, "\t"+device+"  "); ok && maker != "" {
				model = name
			} else if maker != "" && line != "" && line[0] != '\t' && line[0] != '#' {
				break // the next vendor
			}
		}
	}
	return strings.TrimSpace(fmt.Sprintf("%s [%s:%s]", strings.TrimSpace(maker+" "+model), vendor, device))
}
