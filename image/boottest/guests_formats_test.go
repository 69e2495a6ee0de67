package boottest

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/internal/emulated"
	"github.com/duet-ft/duet/image/offline"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
	"github.com/duet-ft/duet/image/uefiguest"
)

// diskFormat is a file that a VM is made of, and the shell's line that makes it of the raw disk $1.
type diskFormat struct{ file, line string }

// vm is the name of its VM.
func (f diskFormat) vm() string { return strings.TrimSuffix(f.file, filepath.Ext(f.file)) }

var diskFormats = []diskFormat{
	{"raw.img", `qemu-img convert -f raw -O raw "$1" raw.img`},
	{"qcow2.qcow2", `qemu-img convert -f raw -O qcow2 "$1" qcow2.qcow2`},
	{"compressed.qcow2", `qemu-img convert -f raw -O qcow2 -c "$1" compressed.qcow2`},
	{"vmdk.vmdk", `qemu-img convert -f raw -O vmdk "$1" vmdk.vmdk`},
	{"stream.vmdk", `qemu-img convert -f raw -O vmdk -o subformat=streamOptimized "$1" stream.vmdk`},
	{"ova.ova", `tar -cf ova.ova --format=ustar ova.ovf stream.vmdk`},
	{"vhd.vhd", `qemu-img convert -f raw -O vpc "$1" vhd.vhd`},
	{"vhdx.vhdx", `qemu-img convert -f raw -O vhdx "$1" vhdx.vhdx`},
}

// tinyMiB is the memory of each of these VMs.
const tinyMiB = 128

// tinyOVF describes the VM in the OVA, given the bytes of its disk and its MiB of memory.
const tinyOVF = `<?xml version="1.0"?>
<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1" xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1"
  xmlns:rasd="http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2/CIM_ResourceAllocationSettingData">
<References><File ovf:id="file1" ovf:href="stream.vmdk"/></References>
<DiskSection><Disk ovf:diskId="disk1" ovf:fileRef="file1" ovf:capacity="%d"/></DiskSection>
<VirtualSystem ovf:id="ova"><VirtualHardwareSection>
<Item><rasd:ResourceType>4</rasd:ResourceType><rasd:VirtualQuantity>%d</rasd:VirtualQuantity></Item>
<Item><rasd:ResourceType>17</rasd:ResourceType><rasd:HostResource>ovf:/disk/disk1</rasd:HostResource></Item>
</VirtualHardwareSection></VirtualSystem>
</Envelope>
`

// TestGuestOfEachFormat imports a guest from a file of each format, by the command duet, and has it survive its primary.
func TestGuestOfEachFormat(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 20})
	raw := ownImage(t, uefiguest.Tiny)
	emulated.NeedTools(t, "qemu-img", "tar")
	dir := convert(t, raw)
	for _, f := range diskFormats { // on a pair each: two protected guests leave an emulated host no time for either
		t.Run(f.vm(), func(t *testing.T) { importAndKill(t, raw, dir, f) })
	}
}

// importAndKill imports a file in dir into a new pair, and boots its guest on one host, which is killed when the guest is protected.
func importAndKill(t *testing.T, raw, dir string, f diskFormat) {
	ctx, pair := startHosts(t, pairlab.Config{Images: imagesWith(t, raw)})
	g := &tiny{trial: trial{ctx: ctx, pair: pair, found: map[string]error{}}, name: f.vm()}
	victim := pairlab.Names[0]
	duet := g.command(t, pair.Peer(victim))
	args := []string{"vm", "import", filepath.Join(dir, f.file), "cmdline=highres=on nohz=on"} // an emulated host has little time for ticks
	if g.name != "ova" {
		args = append(args, fmt.Sprintf("memory=%dM", tinyMiB))
	}
	duet(args...)
	g.start(t, victim)
	g.booted(t, victim)
	duet("vm", "protect", g.name)
	g.protectedOn(t, victim)
	g.tell(t, victim, "protected")
	g.protectedOn(t, victim)
	g.noteDivergences()
	if err := pair.Kill(victim); err != nil {
		t.Fatal(err)
	}
	g.dead = victim
	g.is(t, pair.Peer(victim), "live after a failover", func(vm api.VM) bool { return vm.Live && vm.Failover != nil })
	g.tell(t, pair.Peer(victim), "survived")
	g.lookAtDivergences(t)
}

// convert makes the files of diskFormats, and returns their directory.
func convert(t *testing.T, raw string) string {
	t.Helper()
	dir := t.TempDir()
	info, err := os.Stat(raw)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "ova.ovf"), fmt.Appendf(nil, tinyOVF, info.Size(), tinyMiB), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range diskFormats {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", f.line, "sh", raw)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", f.line, err, out)
		}
	}
	return dir
}

// command compiles duet, and returns a function that runs it against a host.
func (p *trial) command(t *testing.T, host string) func(args ...string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "duet")
	program, err := compile.Program(p.ctx, "github.com/duet-ft/duet/appliance/duet")
	if err == nil {
		err = os.WriteFile(path, program, 0o700)
	}
	if err != nil {
		t.Fatal(err)
	}
	address, err := p.pair.Lab.Net.Forward("127.0.0.1:0", fmt.Sprintf("%s:%d", p.pair.Host(host).IP(), api.Port))
	if err != nil {
		t.Fatal(err)
	}
	h, err := p.pair.API(host).Host(p.ctx)
	if err != nil {
		t.Fatal(err)
	}
	key, err := hex.DecodeString(h.Key)
	if err != nil {
		t.Fatal(err)
	}
	env := []string{"DUET_HOST=" + address, "DUET_TOKEN=" + p.pair.Token(), "DUET_FINGERPRINT=" + api.Fingerprint(key)}
	return func(args ...string) {
		t.Helper()
		cmd := exec.CommandContext(p.ctx, path, append([]string{"--timeout", "1h"}, args...)...) // p.ctx ends when nothing gets on
		cmd.Env = env
		offline.Confine(t, cmd)
		out, err := cmd.CombinedOutput()
		t.Logf("$ duet %s\n%s", strings.Join(args, " "), out)
		if err != nil {
			t.Fatal(err)
		}
	}
}

// tiny is a VM whose guest is uefiguest.Tiny.
type tiny struct {
	trial
	name  string
	boot  string // its ID, as it was first told
	words string // that were typed at it
}

// start starts it without a secondary.
func (g *tiny) start(t *testing.T, host string) {
	t.Helper()
	c := g.pair.API(host)
	g.until(t, g.name+" to be started", func() (bool, string) { // this host may not know it yet
		_, err := c.Unprotect(g.ctx, g.name)
		if err == nil {
			err = c.Start(g.ctx, g.name)
		}
		return err == nil, fmt.Sprint(err)
	})
}

// booted waits until it has, and has it answer.
func (g *tiny) booted(t *testing.T, host string) {
	t.Helper()
	err := g.pair.Wait(g.ctx, 10*lookEvery, g.name+" to boot", func(ctx context.Context) (bool, string) {
		text, err := g.pair.API(host).Console(ctx, g.name)
		return bytes.Contains(text, []byte(uefiguest.TinyLine)), fmt.Sprintf("%q, %v", text[max(0, len(text)-200):], err)
	})
	if err != nil {
		t.Fatal(err)
	}
	g.tell(t, host, "alone")
}

// is waits until a host says something of its copy.
func (g *tiny) is(t *testing.T, host, what string, holds func(api.VM) bool) {
	t.Helper()
	err := g.pair.Wait(g.ctx, 10*lookEvery, fmt.Sprintf("%s to be %s on host %s", g.name, what, host), func(ctx context.Context) (bool, string) {
		vm, err := g.pair.API(host).VM(ctx, g.name)
		return err == nil && holds(vm), pairlab.Describe(vm, err)
	})
	if err != nil {
		t.Fatal(err)
	}
}

// protectedOn waits until it is protected, with its primary on a host. If this computer has held that host up, the guest is moved back.
func (g *tiny) protectedOn(t *testing.T, host string) {
	t.Helper()
	other := g.pair.API(g.pair.Peer(host))
	g.is(t, host, "protected", func(vm api.VM) bool {
		there, err := other.VM(g.ctx, g.name)
		if err == nil && there.Live && there.Protected {
			t.Logf("%s is moved back to host %s: %v", g.name, host, other.Switchover(g.ctx, g.name))
		}
		return vm.Live && vm.Protected && err == nil && !there.Live && there.Epoch == vm.Epoch
	})
}

var tinyAnswer = regexp.MustCompile(`tiny: boot (\S+), data: (\w+), words([a-z ]*)\.\r\n$`)

// tell has it write a word to its disk. It has to answer as the guest that it was, whose disk has its data and all words so far.
func (g *tiny) tell(t *testing.T, host, word string) {
	t.Helper()
	conn := g.consoleOf(t, host, g.name)
	defer conn.Close()
	g.words += " " + word
	shown := g.typeAt(t, conn, word+"\r", " "+word+".\r\n")
	got := tinyAnswer.FindStringSubmatch(shown)
	if got == nil {
		t.Fatalf("%s answers %q", g.name, shown[max(0, len(shown)-200):])
	}
	if g.boot == "" {
		g.boot = got[1]
	}
	t.Logf("%s: %s", g.name, strings.TrimSpace(got[0]))
	if got[1] != g.boot || got[2] != "OK" || got[3] != g.words {
		t.Errorf("%s should have the boot ID %s, its data, and the words%s", g.name, g.boot, g.words)
	}
}
