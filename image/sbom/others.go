package sbom

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
)

// GoVersion finds in go.mod the Go that builds a release: that of the toolchain line, which follows
// the go line, and is absent while both would be the same.
const GoVersion = `(?s).*\n(?:toolchain go|go )(\S+)`

// others are the parts that are no Go modules. Each one's version is read from its own file.
func others(root string) (list []Component, err error) {
	packer, err := goList(root, "-f", "{{.Module.Dir}}", "github.com/bradfitz/monogok/cmd/monogok")
	if err != nil {
		return nil, err
	}
	in := func(path string) string { return filepath.Join(root, path) }
	for _, p := range []struct {
		kind, name, licence, file, version string
		id                                 identifiers
	}{
		{"application", "Duet", "BSD-3-Clause", in("hvd/api/release.go"), `const Release = "(\S+)"`, duet},
		{"operating-system", "Linux, from Debian's source with Duet's patches", "GPL-2.0-only WITH Linux-syscall-note", in("image/kernel/vmlinuz"), `(\d+\.\d+\.\d+)\S* \(duet@duet\)`, linux},
		{"platform", "Go", "BSD-3-Clause", in("go.mod"), GoVersion, golang},
		{"application", "systemd-boot", "LGPL-2.1-or-later", filepath.Join(packer[0], "internal/systemdboot/systemd-bootx64.efi"), `LoaderInfo: systemd-boot (\S+)`, identifiers{}},
		{"firmware", "edk2 (OVMF), for guests", "BSD-2-Clause-Patent AND OpenSSL", in("hvd/boot/ovmf/version.txt"), `(\S+)`, debian("edk2", 12)},
		{"firmware", "SeaBIOS, for guests", "LGPL-3.0-only", in("hvd/internal/seabios/version.txt"), `(\S+)`, debian("seabios", 12)},
		{"firmware", "firmware of network cards", "LicenseRef-binary-redistributable", in("image/kernel/firmware.tar"), `firmware-nonfree (\S+)\.\n`, debian("firmware-nonfree", 13)},
		{"library", "noVNC", "MPL-2.0", in("hvd/daemon/page/page.go"), `@novnc/novnc (\d[\d.]*\d)`, npm("%40novnc/novnc")},
		{"library", "pako, as noVNC has it", "MIT", "", "", identifiers{}},
		{"library", "uPlot", "MIT", in("hvd/daemon/page/files/uplot/uPlot.esm.js"), `uPlot \(v([\d.]+)\)`, npm("uplot")},
		{"data", "pci.ids", "BSD-3-Clause", in("hvd/daemon/platform/pciids/pci.ids.gz"), `Version: (\S+)`, identifiers{}},
		{"data", "certificate authorities: Mozilla's in a release, else those of the computer that built the image", "MPL-2.0", in("go.mod"), `x509roots/fallback (\S+)`, authorities},
	} {
		c := Component{Type: p.kind, Name: p.name, Licences: []Licence{{p.licence}}}
		if p.file != "" {
			if c.Version, err = versionIn(p.file, p.version); err != nil {
				return nil, err
			}
		}
		list = append(list, p.id.identify(c)...)
	}
	return list, nil
}

// versionIn returns what the first group of an expression matches in a file.
func versionIn(path, re string) (string, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	if packed, err := gzip.NewReader(bytes.NewReader(b)); err == nil {
		if b, err = io.ReadAll(packed); err != nil {
			return "", err
		}
	}
	m := regexp.MustCompile(re).FindSubmatch(b)
	if m == nil {
		return "", fmt.Errorf("%s tells no version", path)
	}
	return string(m[1]), nil
}
