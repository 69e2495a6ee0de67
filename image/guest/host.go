package guest

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/duet-ft/duet/image/needs"
)

// Ready sees to it that this computer has what a guest on emulated hosts needs, before anything
// long begins. It installs missing packages as root, and else says in one line what to do. It
// unpacks istgt. say gets a line for each step.
func Ready(ctx context.Context, say func(line string)) error { return ready(ctx, true, say) }

// ReadyForMinimal is Ready for the minimal guest, whose build needs no special rights.
func ReadyForMinimal(ctx context.Context, say func(line string)) error { return ready(ctx, false, say) }

func ready(ctx context.Context, debian bool, say func(line string)) error {
	dir, err := CacheDir()
	if err != nil {
		return err
	}
	built, err := filepath.Glob(filepath.Join(dir, "guest-[0-9a-f]*.img"))
	if err != nil {
		return err
	}
	if err := needs.Ready(ctx, needs.Lab(dir, !debian || len(built) > 0), say); err != nil {
		return err
	}
	return labFiles.provide(ctx, say, "usr/sbin/istgt")
}

// buildable says why a guest can't be built here, if it can't.
func buildable(dir string) error {
	if names := needs.Missing(); len(names) > 0 {
		return fmt.Errorf("%w: packages are missing, which \"go run ./image packages\" installs: %s", ErrUnavailable, strings.Join(names, " "))
	}
	err := needs.Check(needs.Look(needs.Want{Guest: true, Rooms: []needs.Room{{Dir: dir, Setting: "DUET_CACHE", WantMiB: needs.GuestMiB}}}))
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return nil
}

// mode is how mmdebstrap gets the rights to own files as root.
type mode struct{ name string }

// findMode takes root's rights where there are, else a user namespace.
func findMode(ctx context.Context) (mode, error) {
	if os.Geteuid() == 0 {
		return mode{"root"}, nil
	}
	m := mode{"unshare"}
	cmd := m.helper()
	out, err := exec.CommandContext(ctx, cmd[0], append(cmd[1:], "true")...).CombinedOutput()
	if err != nil {
		return mode{}, fmt.Errorf("%w: it takes root, or user namespaces with a range in /etc/subuid (package uidmap): %s",
			ErrUnavailable, bytes.TrimSpace(out))
	}
	return m, nil
}

// helper is the command line to put before a command that acts as root on the
// guest's files; it may be empty.
func (m mode) helper() []string {
	if m.name == "unshare" {
		return []string{"mmdebstrap", "--unshare-helper"}
	}
	return []string{"/usr/bin/env"}
}

// isolate is the command line to put before a command that mounts things as root: all its processes and mounts are gone
// when it is killed. It may be empty, where there are no namespaces, and then no mounts either.
func (m mode) isolate(ctx context.Context) []string {
	cmd := []string{"unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"}
	if m.name != "root" || exec.CommandContext(ctx, cmd[0], append(cmd[1:], "true")...).Run() != nil {
		return nil // in the other mode, mmdebstrap does the same
	}
	return cmd
}

// remove removes a directory with all that a build made in it, also what belongs to a user namespace's users.
func remove(dir string) error {
	if os.Geteuid() == 0 { // with a look at mounts: a build by an older release may have been killed, and left some
		return exec.Command("rm", "-rf", "--one-file-system", dir).Run()
	}
	if os.RemoveAll(dir) == nil {
		return nil
	}
	cmd := mode{"unshare"}.helper()
	_ = exec.Command(cmd[0], append(cmd[1:], "find", dir, "-xdev", "-mindepth", "1", "-delete")...).Run() // the rest is the user's own
	return os.RemoveAll(dir)
}

// open lets the user namespace's root, who is somebody else outside, write to
// the given paths.
func (m mode) open(paths ...string) error {
	if m.name != "unshare" {
		return nil
	}
	for _, p := range paths {
		perm := os.FileMode(0o666)
		if info, err := os.Stat(p); err != nil {
			return err
		} else if info.IsDir() {
			perm = 0o777
		}
		if err := os.Chmod(p, perm); err != nil {
			return err
		}
	}
	return nil
}

// aptSources returns the lines of the host's own apt sources for the guest's
// suite, so that the host's mirror serves both; "" if the host runs another
// release, and then mmdebstrap's defaults serve. root is "/" but in tests.
func aptSources(root string) (string, error) {
	release, err := os.ReadFile(filepath.Join(root, "etc/os-release"))
	if err != nil || !slices.Contains(strings.Fields(string(release)), "VERSION_CODENAME="+suite) {
		return "", nil
	}
	files, err := filepath.Glob(filepath.Join(root, "etc/apt/sources.list.d/*"))
	if err != nil {
		return "", err
	}
	var lines []string
	for _, name := range append([]string{filepath.Join(root, "etc/apt/sources.list")}, files...) {
		b, err := os.ReadFile(name)
		if os.IsNotExist(err) {
			continue
		}
		if err != nil {
			return "", err
		}
		switch filepath.Ext(name) {
		case ".list":
			lines = append(lines, oneLine(string(b))...)
		case ".sources":
			lines = append(lines, deb822(string(b))...)
		}
	}
	if len(lines) == 0 {
		return "", nil
	}
	return strings.Join(lines, "\n") + "\n", nil
}

// debian tells whether a suite and its components are the distribution's own,
// and not somebody's repository for it.
func debian(name string, components []string) bool {
	return slices.Contains([]string{suite, suite + "-updates", suite + "-security"}, name) && slices.Contains(components, "main")
}

// oneLine reads sources of the form "deb [options] URI suite component...",
// sources.list(5).
func oneLine(text string) []string {
	var lines []string
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		rest, ok := strings.CutPrefix(strings.TrimSpace(line), "deb ")
		if !ok {
			continue
		}
		if i := strings.Index(rest, "]"); strings.HasPrefix(strings.TrimSpace(rest), "[") && i >= 0 {
			rest = rest[i+1:]
		}
		if f := strings.Fields(rest); len(f) >= 3 && debian(f[1], f[2:]) {
			lines = append(lines, fmt.Sprintf("deb %s %s main", f[0], f[1]))
		}
	}
	return lines
}

// deb822 reads sources as stanzas of "Field: values".
func deb822(text string) []string {
	var lines []string
	for stanza := range strings.SplitSeq(text, "\n\n") {
		field := map[string][]string{}
		last := ""
		for line := range strings.Lines(stanza) {
			if strings.HasPrefix(line, "#") {
				continue
			}
			if line[0] == ' ' || line[0] == '\t' {
				field[last] = append(field[last], strings.Fields(line)...)
				continue
			}
			if name, value, ok := strings.Cut(line, ":"); ok {
				last = strings.ToLower(name)
				field[last] = strings.Fields(value)
			}
		}
		if !slices.Contains(field["types"], "deb") || slices.Contains(field["enabled"], "no") {
			continue
		}
		for _, uri := range field["uris"] {
			for _, s := range field["suites"] {
				if debian(s, field["components"]) {
					lines = append(lines, fmt.Sprintf("deb %s %s main", uri, s))
				}
			}
		}
	}
	return lines
}

// aptOptions are those of the host's apt settings without which its mirror
// may not be reached or believed.
func aptOptions(ctx context.Context) []string {
	out, err := exec.CommandContext(ctx, "apt-config", "dump", "--no-empty").Output()
	if err != nil {
		return nil
	}
	var options []string
	for line := range strings.Lines(string(out)) {
		line = strings.TrimSpace(line)
		for _, name := range []string{"Acquire::http::Proxy", "Acquire::https::Proxy", "Acquire::Check-Valid-Until", "Acquire::Check-Date"} {
			if strings.HasPrefix(line, name+" ") || strings.HasPrefix(line, name+"::") {
				options = append(options, line)
			}
		}
	}
	return options
}
