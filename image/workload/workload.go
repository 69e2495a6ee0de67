// Package workload builds the guest whose programs are measured and recorded: image/guest's with a
// compiler, SQLite, stress-ng, a second kernel, and the scripts of scripts/ as /soak/NAME. Each
// does one thing that guests do, and ends with status 0 if it went well; "prepare" comes before the
// first.
//
// # Place
//
// image/soak records them, image/bench measures them; hvd/vm's tests run them in the guest. It imports image/compile and image/guest.
package workload

import (
	"context"
	"embed"

	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/guest"
)

//go:embed scripts
var scripts embed.FS

// spinPkg is the workload that is written in Go.
const spinPkg = "github.com/duet-ft/duet/image/workload/spin"

// Script is what the workload of a name does, or an error if there is none.
func Script(name string) ([]byte, error) { return scripts.ReadFile("scripts/" + name) }

// DatabasesMiB is the size of the disk that BuildDatabases makes.
const DatabasesMiB = 1400

// BuildDatabases returns the path of a guest's disk image with PostgreSQL and SQLite beside Redis,
// with qemu-guest-agent, and with the workload "compile". say gets a line for each step.
func BuildDatabases(ctx context.Context, say func(string)) (_ string, err error) {
	files := map[string][]byte{
		// The guest's boot loads only the initrd's modules. The agent starts when its port appears.
		"/etc/systemd/system/systemd-udev-trigger.service.d/agent-port.conf": []byte("[Service]\nExecStartPost=-/sbin/modprobe virtio_console\n"),
	}
	for _, name := range []string{"databases", "compile"} {
		if files["/soak/"+name], err = Script(name); err != nil {
			return "", err
		}
	}
	return guest.Variant{
		Name: "databases", MiB: DatabasesMiB, Packages: []string{"sqlite3", "postgresql", "gcc", "libc6-dev", "qemu-guest-agent"}, Files: files,
	}.Build(ctx, "", say)
}

// BuildGuest returns the path of the guest's disk image. say gets a line for each step.
func BuildGuest(ctx context.Context, say func(string)) (string, error) {
	spin, err := compile.Program(ctx, spinPkg)
	if err != nil {
		return "", err
	}
	files := map[string][]byte{"/soak/spin": spin}
	list, err := scripts.ReadDir("scripts")
	if err != nil {
		return "", err
	}
	for _, f := range list {
		if files["/soak/"+f.Name()], err = Script(f.Name()); err != nil {
			return "", err
		}
	}
	return guest.Variant{
		Name: "soak", MiB: 1400, Packages: []string{"sqlite3", "gcc", "libc6-dev", "openssl", "python3-numpy", "stress-ng"},
		Backports: []string{"linux-image-cloud-amd64"}, Files: files,
	}.Build(ctx, "", say)
}
