package guest

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/renameio/v2"

	"github.com/duet-ft/duet/image/needs"
)

// serverFiles are unpacked and not installed, since each would become a service of this computer.
var serverFiles = Variant{
	Name: "servers", Packages: []string{"tgt", "openssh-server", "nut-server", "prometheus", "qemu-guest-agent"},
}

// UnpackServers provides the servers that tests start, beside istgt, which Ready provides.
func UnpackServers(ctx context.Context, log func(line string)) error {
	return serverFiles.provide(ctx, log, "usr/sbin/tgtd", "usr/sbin/tgtadm", "usr/sbin/sshd",
		"lib/nut/upsd", "lib/nut/dummy-ups", "usr/bin/prometheus", "usr/bin/promtool", "usr/sbin/qemu-ga")
}

// launcher runs a program with the loader and libraries of its own release of Debian.
const launcher = `#!/bin/sh
files='%s' lib=lib/x86_64-linux-gnu
exec "$files/$lib/ld-linux-x86-64.so.2" --library-path "$files/$lib:$files/usr/$lib" "$files/%s" "$@"
`

// provide unpacks the variant, and puts a launcher for each of its programs into needs.ServerDir.
func (v Variant) provide(ctx context.Context, log func(line string), programs ...string) error {
	files, err := v.Extract(ctx, log)
	if err != nil {
		return err
	}
	dir := needs.ServerDir()
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for _, program := range programs {
		script := fmt.Appendf(nil, launcher, strings.ReplaceAll(files, "'", `'\''`), program)
		if err := renameio.WriteFile(filepath.Join(dir, filepath.Base(program)), script, 0o755); err != nil {
			return err
		}
	}
	return nil
}
