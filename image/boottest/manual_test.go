package boottest

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/guest"
	"github.com/duet-ft/duet/image/internal/emulated"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/offline"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/progress"
	"github.com/duet-ft/duet/image/target"
	"github.com/duet-ft/duet/image/tier"
)

// manualHostMiB holds a guest, its copy's log, and the host's system in memory.
const manualHostMiB = 1024

const (
	// The pages that TestManual follows, from the project's directory.
	buildingPage, firstVMPage = "image/BUILDING.md", "appliance/manual/first-vm.md"
	// The files that the reader of firstVMPage brings along.
	manualImage, manualKey = "debian-12-genericcloud-amd64.qcow2", "id_ed25519.pub"
)

// reader types the lines of the manual's pages on the project's directory, with the test's addresses, files and sizes.
type reader struct {
	t   *testing.T
	lab *lab.Lab
	env []string
	now *strings.Replacer
}

// lines are the commands of a page with one of these beginnings, up to a heading.
func lines(t *testing.T, page, until string, beginnings ...string) (found []string) {
	t.Helper()
	text, err := os.ReadFile("../../" + page)
	if err != nil {
		t.Fatal(err)
	}
	part, _, _ := strings.Cut(string(text), "\n"+until)
	for line := range strings.Lines(part) {
		command, is := strings.CutPrefix(line, "    ")
		if is && slices.ContainsFunc(beginnings, func(b string) bool { return strings.HasPrefix(command, b) }) {
			found = append(found, strings.TrimSpace(command))
		}
	}
	if len(found) < len(beginnings) {
		t.Fatalf("%s has only the lines %q", page, found)
	}
	return found
}

func (r *reader) say(line string) (string, error) {
	c := exec.CommandContext(r.t.Context(), "sh", "-c", r.now.Replace(line))
	c.Dir, c.Env, c.Stdin = "../..", r.env, strings.NewReader("\r") // an Enter for the console
	if !strings.HasPrefix(line, "go ") {                            // which may download modules
		offline.Confine(r.t, c)
	}
	out, err := c.CombinedOutput()
	r.t.Logf("$ %s\n%s", line, out)
	return string(out), err
}

func (r *reader) must(line string) {
	r.t.Helper()
	if _, err := r.say(line); err != nil {
		r.t.Fatalf("%s: %v", line, err)
	}
}

// until types a line again and again until the answer has this in it.
func (r *reader) until(line, want string) (answer string) {
	r.t.Helper()
	if err := progress.Until(r.t.Context(), 2*time.Second, r.lab.Watch, fmt.Sprintf("%q from %s", want, line), func(context.Context) (bool, string) {
		out, err := r.say(line)
		answer = out
		return strings.Contains(out, want), fmt.Sprintf("%v: %s", err, out)
	}); err != nil {
		r.t.Fatal(err)
	}
	return answer
}

// TestManual goes from nothing to a virtual machine that survives the death of its host, by the
// lines of the pages "Building your own images" and "Your first VM": two hosts start
// by their firmware from the disks that were built as the page says.
func TestManual(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 10})
	needPair(t)
	l, dir := start(t), t.TempDir()
	emulated.NoteSources(t, "..", "../../appliance/duet")
	writeManualFiles(t, dir)
	volume, err := target.Start(t.Context(), target.Config{Dir: filepath.Join(dir, "target"), Size: 4 << 30})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(volume.Stop)
	_, port, _ := strings.Cut(volume.Portal(), ":")
	r := &reader{t: t, lab: l, env: append(os.Environ(), "GOBIN="+dir, "PATH="+dir+":"+os.Getenv("PATH")), now: strings.NewReplacer(
		"perm -portal 192.0.2.5", "perm -portal "+lab.TargetIP+":"+port, "192.0.2.5", volume.Portal(), "iqn.2026-01.example:duet", volume.IQN(),
		"pair/", dir+"/pair/", "a.img", dir+"/a.img", "b.img", dir+"/b.img",
		manualImage, filepath.Join(dir, manualImage), "~/.ssh", dir,
		"--memory 2G", fmt.Sprintf("--memory %dM", pairlab.GuestMemoryMiB), "--disk 8G", fmt.Sprintf("--disk %dM", guest.SizeMiB),
	)}
	const afterPair = "## Signing keys"
	for _, line := range lines(t, buildingPage, afterPair, "go install", "hvd volume", "go run ./image perm", "go run ./image build") {
		if strings.HasPrefix(line, "hvd volume check") { // the next line formats the volume, and the page says so
			r.until(line, "hvd volume format does that")
			continue
		}
		r.must(line)
	}
	hosts := r.start(dir)
	r.until("duet status", "Both hosts are ready")
	for _, line := range lines(t, buildingPage, afterPair, "duet host check") {
		r.must(line)
	}
	var before string
	for _, line := range lines(t, firstVMPage, "Next:", "duet") {
		switch {
		case strings.HasPrefix(line, "duet login"): // the environment names the hosts
		case strings.HasPrefix(line, "duet vm list"):
			before = r.until("duet vm agent db info", "boot id")
			r.must("duet vm protect db")
			r.until("duet status", "Everything is protected.")
			r.must(line)
		case strings.HasPrefix(line, "duet vm start"): // emulated hosts boot a guest in half the time alone
			r.must("duet vm unprotect db")
			fallthrough
		default:
			r.must(line)
		}
	}
	r.pullPlug(hosts, before)
}

// writeManualFiles puts a public key and a stand-in for the cloud image into dir. The stand-in is
// the tests' Debian as a qcow2 file. It lacks cloud-init, which is too slow on an emulated host:
// TestGuestWithCloudInit covers that, and the login by SSH.
func writeManualFiles(t *testing.T, dir string) {
	t.Helper()
	emulated.NeedTools(t, "qemu-img", "ssh-keygen")
	key := filepath.Join(dir, strings.TrimSuffix(manualKey, ".pub"))
	for _, args := range [][]string{
		{"qemu-img", "convert", "-f", "raw", "-O", "qcow2", emulated.GuestImage(t), filepath.Join(dir, manualImage)},
		{"ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key},
	} {
		if out, err := exec.CommandContext(t.Context(), args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", args[0], err, out)
		}
	}
}

// start starts both hosts from their disks, and sets the environment as the manual says.
func (r *reader) start(dir string) map[string]*lab.Host {
	r.t.Helper()
	cable, err := r.lab.NewCable("direct")
	if err != nil {
		r.t.Fatal(err)
	}
	hosts := map[string]*lab.Host{}
	for i, name := range pairlab.Names {
		cfg := lab.HostConfig{Name: name, Number: 11 + i, Core: i, UEFI: true, MemoryMiB: manualHostMiB, Direct: cable.A, Disk: filepath.Join(dir, name+".img")}
		if i > 0 {
			cfg.Direct = cable.B
		}
		hosts[name] = boot(r.t, r.lab, cfg)
	}
	text, err := os.ReadFile(filepath.Join(dir, "pair/a/duet/host.json"))
	var settings struct{ Token string }
	if err == nil {
		err = json.Unmarshal(text, &settings)
	}
	if err != nil {
		r.t.Fatal(err)
	}
	r.env = append(r.env, "DUET_TOKEN="+settings.Token)
	for i, name := range pairlab.Names {
		local, err := r.lab.Net.Forward("127.0.0.1:0", fmt.Sprintf("%s:%d", hosts[name].IP(), api.Port))
		if err != nil {
			r.t.Fatal(err)
		}
		prefix := []string{"DUET_", "DUET_PEER_"}[i]
		r.env = append(r.env, []string{"DUET_HOST=", "DUET_PEER="}[i]+local, prefix+"FINGERPRINT="+waitConsole(r.t, hosts[name], `^ +fingerprint +([0-9a-f]{64})`))
	}
	return hosts
}

// pullPlug has the host die on which the VM runs. The same guest must go on at the other one, whose status says why.
func (r *reader) pullPlug(hosts map[string]*lab.Host, before string) {
	r.t.Helper()
	bootID := regexp.MustCompile(`boot id +(\S+)`)
	on := regexp.MustCompile(`on ([ab]), copy on`).FindStringSubmatch(r.until("duet status", "copy on"))[1]
	if err := hosts[on].Kill(); err != nil {
		r.t.Fatal(err)
	}
	r.until("duet status", "db runs without protection: host "+on+" hasn't answered since ")
	after := r.until("duet vm agent db info", "boot id")
	if was, is := bootID.FindString(before), bootID.FindString(after); was != is {
		r.t.Errorf("the guest has another %s, and had %s", is, was)
	}
}
