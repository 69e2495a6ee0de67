package daemon

import (
	"bytes"
	"crypto/ed25519"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
	"github.com/duet-ft/duet/hvd/hostkey"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/tier"
)

// exported describes a VM whose second disk is compressed, and whose third one is empty.
const exported = `<?xml version="1.0"?>
<Envelope xmlns:ovf="o" xmlns:rasd="r">
<References><File ovf:id="a" ovf:href="my%20root.vmdk"/><File ovf:id="b" ovf:href="data.raw.gz" ovf:compression="gzip"/></References>
<DiskSection>
<Disk ovf:diskId="a" ovf:fileRef="a" ovf:capacity="2097152"/><Disk ovf:diskId="b" ovf:fileRef="b" ovf:capacity="20971520"/>
<Disk ovf:diskId="c" ovf:capacity="1048576"/>
</DiskSection>
<VirtualSystem ovf:id="Mail Server"><VirtualHardwareSection>
<Item><rasd:ResourceType>4</rasd:ResourceType><rasd:VirtualQuantity>96</rasd:VirtualQuantity></Item>
<Item><rasd:ResourceType>10</rasd:ResourceType><rasd:Address>00:50:56:01:02:03</rasd:Address></Item>
<Item><rasd:ResourceType>17</rasd:ResourceType><rasd:HostResource>ovf:/disk/a</rasd:HostResource></Item>
<Item><rasd:ResourceType>17</rasd:ResourceType><rasd:HostResource>ovf:/disk/b</rasd:HostResource></Item>
<Item><rasd:ResourceType>17</rasd:ResourceType><rasd:HostResource>ovf:/disk/c</rasd:HostResource></Item>
</VirtualHardwareSection></VirtualSystem>
</Envelope>`

// importing is a host, the real command line, and the files of a VM.
type importing struct {
	*host
	c          *api.Client
	duet, dir  string
	address    string
	env        []string
	root, data []byte
	filled     api.Disk // the last one that talk has heard of
}

func newImporting(t *testing.T) *importing {
	t.Helper()
	x := &importing{host: newHost(t, goodConfig), root: imagetest.Raw(1, 2<<20), data: imagetest.Raw(2, 20<<20-512)}
	x.root[0], x.data[0] = 0xeb, 0xeb
	// One partition, from sector 2048 to the disk's end.
	copy(x.root[446:], "\x80\x00\x00\x00\x83\x00\x00\x00\x00\x08\x00\x00\x00\x08\x00\x00"+strings.Repeat("\x00", 48)+"\x55\xaa")
	x.dir = imagetest.Make(t, x.root, "qemu-img convert -O qcow2 -c disk.raw one.qcow2")
	for name, b := range map[string][]byte{"vm.ovf": []byte(exported), "my root.vmdk": imagetest.StreamVMDK(x.root), "data.raw": x.data} {
		if err := os.WriteFile(filepath.Join(x.dir, name), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	imagetest.Run(t, x.dir, `gzip -1 data.raw; tar cf vm.ova vm.ovf "my root.vmdk" data.raw.gz; tar cf turned.ova vm.ovf data.raw.gz "my root.vmdk"
		tar cf lacking.ova vm.ovf "my root.vmdk"; head -c $(($(wc -c <vm.ova) - 100000)) vm.ova >cut.ova; gzip -k disk.raw
		sed 's/ovf:id="a"/& ovf:size="99999999"/' vm.ovf >short.ovf; head -c 1M disk.raw >half.raw
		mkdir -p v1/a v1/b; cp "my root.vmdk" v1/a/disk; cp data.raw.gz v1/b/disk; sed 's,my%20root.vmdk,a/disk,; s,data.raw.gz,b/disk,' vm.ovf >v1/vm.ovf
		tar cf folder.ova v1`)
	x.duet = filepath.Join(t.TempDir(), "duet")
	if err := compile.File(t.Context(), x.duet, "../../appliance/duet"); err != nil {
		t.Fatal(err)
	}
	secrets(t, x.format(t))
	x.join(t)
	x.start(t)
	addr := <-x.addr
	x.addr <- addr
	x.address = addr
	x.c = x.client(t, "s3cret")
	key, err := hostkey.Load(x.opt.Key)
	if err != nil {
		t.Fatal(err)
	}
	x.env = append(os.Environ(), "DUET_HOST="+addr, "DUET_TOKEN=s3cret", "DUET_PEER=", "DUET_FINGERPRINT="+api.Fingerprint(key.Public().(ed25519.PublicKey)))
	x.eventually(t, "the volume is there", func() bool { s, err := x.c.Host(deadline(t)); return err == nil && s.Volume == "ok" })
	return x
}

// output types a line at a shell, wants an exit status, and returns what it prints.
func (x *importing) output(t *testing.T, line string, status int) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-c", strings.ReplaceAll(line, "duet ", x.duet+" "))
	cmd.Dir, cmd.Env = x.dir, x.env
	out, _ := cmd.CombinedOutput() // the status is looked at
	t.Logf("$ %s\n%s", line, out)
	if got := cmd.ProcessState.ExitCode(); got != status {
		t.Fatalf("exit status %d, should be %d", got, status)
	}
	return string(out)
}

// run is output that wants some words in it.
func (x *importing) run(t *testing.T, line string, status int, want ...string) {
	t.Helper()
	out := x.output(t, line, status)
	for _, w := range want {
		if !strings.Contains(out, w) {
			t.Errorf("it doesn't say %q", w)
		}
	}
}

// holds checks a VM's disks: each has an image, and zeros behind it. Then it deletes the VM.
func (x *importing) holds(t *testing.T, vm string, images ...[]byte) {
	t.Helper()
	names := []string{"root", "disk2", "disk3"}[:len(images)]
	for _, name := range names {
		x.ready(t, x.c, vm, name)
	}
	for i, name := range names {
		rest, ok := bytes.CutPrefix(export(t, x.c, vm, name), images[i])
		if !ok || bytes.Count(rest, []byte{0}) != len(rest) {
			t.Errorf("disk %s of VM %s doesn't hold its image", name, vm)
		}
	}
	x.run(t, "duet delete "+vm, 0)
}

// TestImportVM runs duet vm import on a real host.
func TestImportVM(t *testing.T) {
	tier.In(t, "slow")
	x := newImporting(t)
	files := http.NewServeMux()
	files.Handle("/", http.FileServer(http.Dir(x.dir)))
	files.Handle("/latest.ovf", http.RedirectHandler("/v1/vm.ovf", http.StatusFound))
	web := httptest.NewServer(files)
	defer web.Close()
	t.Run("resumed", x.resumed) // first: a deleted VM leaves its images on the volume, and they would count as imported
	t.Run("ESXi", x.fromESXi)
	t.Run("exports", func(t *testing.T) {
		for _, from := range []string{"vm.ova", "vm.ovf", "folder.ova", "- <turned.ova", web.URL + "/vm.ova", web.URL + "/latest.ovf"} {
			x.run(t, "duet vm import "+from, 0, "VM mail-server is imported", "the release of the other host lacks a BIOS",
				"VM mail-server is defined: 96M of memory, MAC address 00:50:56:01:02:03, disks root (2M), disk2 (20M) and disk3 (1M)")
			x.holds(t, "mail-server", x.root, x.data, nil)
		}
	})
	t.Run("one disk", func(t *testing.T) {
		for _, from := range []string{"one.qcow2", "disk.raw.gz one", "- one <one.qcow2", "- one size=3M <disk.raw", web.URL + "/disk.raw one", `"vm.ova/my root.vmdk" one`} {
			x.run(t, "duet vm import "+from+" memory=64M", 0, "VM one is defined: 64M of memory")
			x.holds(t, "one", x.root)
		}
	})
	t.Run("understated sizes, from a pipe", func(t *testing.T) { // one disk, as this host grows disks only in place
		imagetest.Run(t, x.dir, `sed 's/"2097152"/"512"/; /disk.[bc]</d' vm.ovf >small.ovf; tar czf small.tgz small.ovf "my root.vmdk" data.raw.gz`)
		x.run(t, "duet vm import - <small.tgz", 0, "disk root has grown to 2M", `left out: disk "c"`)
		x.holds(t, "mail-server", x.root)
	})
	t.Run("a pipe whose writer dies", func(t *testing.T) {
		x.run(t, "duet vm import - one memory=64M size=2M <half.raw", 1, "its partitions take 2097152", "VM one isn't complete")
		x.ready(t, x.c, "one", "root")
		x.run(t, "duet vm import - one memory=64M size=2M <disk.raw", 0)
		x.holds(t, "one", x.root)
	})
	t.Run("mended", x.mended)
	t.Run("refused", func(t *testing.T) { x.refused(t, web.URL) })
}

// mended imports a system whose network is bound to its old card, and whose fstab names its old disk.
func (x *importing) mended(t *testing.T) {
	if _, err := exec.LookPath("/sbin/mke2fs"); err != nil {
		t.Skip("e2fsprogs isn't installed")
	}
	const old = "00:50:56:0a:0b:0c"
	imagetest.Run(t, x.dir, `mkdir -p old/boot old/etc/systemd/network old/etc/systemd/system/multi-user.target.wants; cd old
		printf '\177ELF\2\1\1' >boot/vmlinuz-6; echo '/dev/sda5 /var ext4 defaults 0 2' >etc/fstab
		printf '[Match]\nMACAddress=`+old+`\n[Network]\nDHCP=yes\n' >etc/systemd/network/10-lan.network
		echo unit >etc/systemd/system/multi-user.target.wants/systemd-networkd.service; /sbin/mke2fs -q -t ext4 -d . ../old.raw 1m`)
	for _, c := range []struct{ more, says, mac, cmdline string }{
		{"", "duet vm set old mac=" + old, "", "resume=/dev/sda3"},
		{"--fix", `Fixed: mac="` + old, old, "resume=/dev/sda3 noresume"},
		{"--mend mac=", "duet vm set old mac=" + old, "", "resume=/dev/sda3 noresume"},
	} {
		x.run(t, "duet vm import old.raw memory=64M cmdline=resume=/dev/sda3 "+c.more, 0, c.says, "/dev/sda5")
		if v, err := x.c.VM(deadline(t), "old"); err != nil || (v.MAC == old) != (c.mac == old) || v.Cmdline != c.cmdline {
			t.Errorf("with %q: MAC address %s, cmdline %q, %v", c.more, v.MAC, v.Cmdline, err)
		}
		x.run(t, "duet delete old", 0)
	}
}

// refused imports define no VM.
func (x *importing) refused(t *testing.T, web string) {
	for from, want := range map[string]string{
		"cut.ova":                 "the file is damaged",
		"lacking.ova":             "data.raw.gz: the archive hasn't got this file",
		"short.ovf":               "the VM's description says 99999999",
		"half.raw":                "its partitions take 2097152",
		"- db <disk.raw.gz":       "size=40G",
		"- <vm.ovf":               "only the description of a VM",
		"- db <disk.raw":          "size=40G",
		"- db size=1M </dev/null": "it is empty",
		"one.qcow2":               "give it less, by memory=SIZE",
		"vm.ova Db":               "expected 1 to 32 of a-z",
		"vm.ova memry=1G":         "memory_mib",
		web + "/none.ova":         "404 Not Found",
	} {
		x.run(t, "duet vm import "+from, 1, want)
		if list, err := x.c.Disks(deadline(t)); err != nil || len(list) > 0 {
			t.Fatalf("%s: disks %+v, %v", from, list, err)
		}
	}
}

// resumed has an import break off in its second disk, and goes on with it.
func (x *importing) resumed(t *testing.T) {
	x.run(t, "duet vm import - <cut.ova", 1, "it ends too early", "VM mail-server isn't complete")
	x.ready(t, x.c, "mail-server", "disk3")
	x.ready(t, x.c, "mail-server", "disk2")
	x.run(t, "duet vm start mail-server", 1, "is incomplete after an interrupted import")

	imagetest.Run(t, x.dir, "mkdir other; cp vm.ovf data.raw.gz other")
	other := bytes.Clone(x.root)
	other[len(other)-1]++
	if err := os.WriteFile(filepath.Join(x.dir, "other/my root.vmdk"), other, 0o600); err != nil {
		t.Fatal(err)
	}
	x.run(t, "duet vm import other/vm.ovf", 1, "whose disk root isn't that of other/vm.ovf")
	x.run(t, "tar cf - -C other vm.ovf data.raw.gz 'my root.vmdk' | duet vm import -", 1, "with a disk that this import hasn't filled")
	x.run(t, "duet vm import one.qcow2 mail-server", 1, "there is a VM mail-server already")
	x.run(t, "duet vm import vm.ova memry=80M", 1, "memory_mib", "VM mail-server isn't complete")
	x.run(t, "duet vm start mail-server", 1, "is incomplete after an interrupted import") // it was refused before anything was sent
	x.run(t, "duet vm import vm.ova memory=80M", 0, "disk root of VM mail-server holds the image already", "disk disk2 of VM mail-server has the image's first 16")
	x.run(t, "duet vm set mail-server", 0, `"memory_mib": 80`)
	x.run(t, "duet vm import vm.ova", 1, "there is a VM mail-server already")
	x.run(t, "duet vm import vm.ova twin", 1, "with mac= after the file")
	x.holds(t, "mail-server", x.root, x.data, nil)

	// duet disk import resumes, too, and only as far as the disk holds this very image.
	x.run(t, "duet vm import - <cut.ova", 1)
	x.ready(t, x.c, "mail-server", "disk3")
	x.ready(t, x.c, "mail-server", "disk2")
	changed := bytes.Clone(x.data[:12<<20])
	changed[9<<20]++
	if err := os.WriteFile(filepath.Join(x.dir, "changed.raw"), changed, 0o600); err != nil {
		t.Fatal(err)
	}
	x.run(t, "duet disk import mail-server disk2 changed.raw", 0, "has the image's first 8", fmt.Sprint(len(changed), " bytes"))
	x.holds(t, "mail-server", x.root, changed, nil)
}

// TestResumeRefused: the rest of an image goes only onto a disk that has a part of one, and only within that disk.
func TestResumeRefused(t *testing.T) {
	h := newHost(t, goodConfig)
	h.format(t)
	h.join(t)
	h.start(t)
	c, ctx := h.client(t, "s3cret"), deadline(t)
	h.eventually(t, "the volume is there", func() bool { s, err := c.Host(ctx); return err == nil && s.Volume == "ok" })
	def := definition("db", 64)
	def.Disks = []volume.DiskDef{{Name: "root", SizeBytes: 1 << 20}, {Name: "data", SizeBytes: 1 << 20, State: volume.DiskToImport}}
	if _, err := c.Create(ctx, def); err != nil {
		t.Fatal(err)
	}
	h.ready(t, c, "db", "root")
	rest := func() io.Reader { return strings.NewReader("x") }
	if _, err := c.ImportRest(ctx, "db", "root", 512, rest()); err == nil || !strings.Contains(err.Error(), "has to be sent as a whole") {
		t.Errorf("a disk that is ready: %v", err)
	}
	for _, from := range []int64{-512, 1, 1<<20 + 512, 1<<62 - 512, 1<<63 - 512} {
		if _, err := c.ImportRest(ctx, "db", "data", from, rest()); err == nil || !strings.Contains(err.Error(), "expected a") {
			t.Errorf("the rest from byte %d: %v", from, err)
		}
		if _, err := c.Sums(ctx, "db", "data", from); err == nil || !strings.Contains(err.Error(), "expected a") {
			t.Errorf("sums from byte %d: %v", from, err)
		}
	}
	if root, data := h.ready(t, c, "db", "root"), h.ready(t, c, "db", "data"); root.State != "ready" || data.State != volume.DiskPartial {
		t.Errorf("the disks are %+v and %+v", root, data)
	}
}

// TestWebImportResumes has an import on /v1/import stop before its second disk and the CLI's within
// it. /v1/import then completes the VM.
func TestWebImportResumes(t *testing.T) {
	tier.In(t, "slow")
	x := newImporting(t)
	if f := x.talk(t, api.ImportRequest{}, "vm.ova").Found; f == nil || f.Plan["name"] != "mail-server" || f.Plan["boot"] != "bios" {
		t.Fatalf("found %+v", f)
	}
	imagetest.Run(t, x.dir, "gzip -1 lacking.ova")
	r := api.ImportRequest{VM: "mail-server", Create: &api.ImportOptions{}}
	if step := x.talk(t, r, "lacking.ova.gz"); !strings.Contains(step.Error, "data.raw.gz") || x.atRest(t, r.VM) {
		t.Fatalf("without the second disk: %+v", step)
	}
	x.run(t, "duet vm import - <cut.ova", 1, "disk root of VM mail-server holds the image already")
	r.Create.Patch = map[string]any{"memory_mib": 80}
	if step := x.talk(t, r, "vm.ova"); step.Found == nil || !strings.Contains(x.filled.Note, "has the image's first 16M already") {
		t.Fatalf("%+v after %+v", step, x.filled)
	}
	x.run(t, "duet vm set mail-server", 0, `"memory_mib": 80`, "00:50:56:01:02:03")
	if step := x.talk(t, r, "vm.ova"); !strings.Contains(step.Error, "there is a VM mail-server already") {
		t.Errorf("onto a complete VM: %+v", step)
	}
	x.holds(t, r.VM, x.root, x.data, nil)
}
