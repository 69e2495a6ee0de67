package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/mod/module"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/sbom"
)

// kernelSource is written by image/kernel/build.sh. The kernel's own version lacks Debian's
// revision, which is all that some security updates change.
const kernelSource = "image/kernel/source.txt"

// reader keeps its first error, and reads nothing after that.
type reader struct {
	root string
	err  error
}

func (r *reader) file(path ...string) (b []byte) {
	if r.err == nil {
		b, r.err = os.ReadFile(filepath.Join(path...))
	}
	return b
}

// output runs a command in the module, with the given additions to its environment.
func (r *reader) output(env []string, name string, args ...string) string {
	if r.err != nil {
		return ""
	}
	var stderr bytes.Buffer
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Env, cmd.Stderr = r.root, append(os.Environ(), env...), &stderr
	out, err := cmd.Output()
	if err != nil {
		r.err = fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, bytes.TrimSpace(stderr.Bytes()))
	}
	return strings.TrimSpace(string(out))
}

// find returns the first group of an expression's match.
func (r *reader) find(what string, text []byte, expression string) string {
	m := regexp.MustCompile(expression).FindSubmatch(text)
	if m != nil {
		return string(m[1])
	}
	if r.err == nil {
		r.err = errors.New("found no " + what)
	}
	return ""
}

func (r *reader) date(layout, text string) (t time.Time) {
	if r.err == nil {
		t, r.err = time.Parse(layout, text)
	}
	return t
}

// readTree needs no network once the modules and the toolchain are in Go's cache.
func readTree(root string) (t tree, err error) {
	r := reader{root: root}
	t.release = part{api.Release, r.date(time.DateOnly, api.ReleaseDate)}

	// build.sh gives the kernel the date of its source, so rebuilding doesn't make it younger.
	kernel := r.file(root, "image/kernel/vmlinuz")
	t.kernel.version = r.find("version in the kernel", kernel, `([\d.]+)-duet \(duet@duet\)`)
	t.kernel.date = r.date(time.UnixDate, r.find("date in the kernel", kernel, `\(duet@duet\) #1 [A-Z_ ]*(\w{3} \w{3} [ \d:]+ UTC \d{4})`))
	t.kernelPackage = string(bytes.TrimSpace(r.file(root, kernelSource)))

	mod := r.file(root, "go.mod")
	t.toolchain.version = "go" + r.find("version of Go in go.mod", mod, sbom.GoVersion)
	goroot := r.output([]string{"GOTOOLCHAIN=" + t.toolchain.version}, "go", "env", "GOROOT")
	t.toolchain.date = r.date(time.RFC3339, r.find("date in Go's VERSION", r.file(goroot, "VERSION"), `(?m)^time (\S+)`))

	t.authorities.version = r.find("CA list in go.mod", mod, regexp.QuoteMeta(authoritiesModule)+` (\S+)`)
	listed := r.file(root, sbom.File)
	if r.err != nil {
		return t, r.err
	}
	if t.authorities.date, err = module.PseudoVersionTime(t.authorities.version); err != nil {
		return t, err
	}
	actual, err := sbom.Make(root)
	t.sbomMatches = bytes.Equal(listed, actual)
	return t, err
}

// readUpstream asks Go's module proxy, and reads apt's lists as the last apt-get update left them.
func readUpstream(root string, t tree) (u upstream, err error) {
	r := reader{root: root}
	name := "linux-source-" + r.find("series of the kernel", []byte(t.kernel.version), `^(\d+\.\d+)`)
	policy := r.output([]string{"LC_ALL=C"}, "apt-cache", "policy", name)
	u.kernelPackage = r.find(name+" in apt's lists: run apt-get update, on Debian 12", []byte(policy), `Candidate: (\d\S*)`)

	for v := range strings.FieldsSeq(r.output(nil, "go", "list", "-m", "-versions", "-f", `{{join .Versions " "}}`, "go")) {
		u.toolchains = append(u.toolchains, "go"+v)
	}
	if r.err == nil && !slices.Contains(u.toolchains, t.toolchain.version) {
		return u, fmt.Errorf("the module proxy doesn't list %s, so it may lack later versions, too", t.toolchain.version)
	}
	u.authoritiesDiffer = !bytes.Equal(r.authorities(t.authorities.version), r.authorities("latest"))
	return u, r.err
}

// authorities returns a version's certificates, and the table with the dates when trust in them ends.
func (r *reader) authorities(version string) []byte {
	query := authoritiesModule + "@" + version
	r.output(nil, "go", "mod", "download", query)
	dir := r.output(nil, "go", "list", "-m", "-f", "{{.Dir}}", query)
	return slices.Concat(r.file(dir, "bundle/bundle.der"), r.file(dir, "bundle/bundle.go"))
}
