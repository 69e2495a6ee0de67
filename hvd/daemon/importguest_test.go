package daemon

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/esxitest"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/tier"
)

// guestsFromVMware makes a system laid out as RHEL 9 on PVSCSI, the same with drivers for SATA, and
// a disk with the marks of Windows, alone and as the last of an archive.
const guestsFromVMware = `v=5.14.0-427.13.1.el9_4.x86_64; m=usr/lib/modules/$v
	mkdir -p old/boot old/etc/lvm/devices old/etc/NetworkManager/system-connections old/usr/lib/systemd/network rd/usr/lib/dracut/hooks rd/$m/kernel/drivers/scsi
	echo kernel/drivers/virtio/virtio_pci.ko >rd/$m/modules.builtin; : >rd/$m/kernel/drivers/scsi/vmw_pvscsi.ko.xz; : >rd/usr/lib/dracut/hooks/x
	printf '\177ELF\2\1\1' >old/boot/vmlinuz-$v; echo program >old/usr/lib/systemd/systemd
	printf '[Match]\nOriginalName=*\n[Link]\nNamePolicy=keep kernel database onboard slot path\n' >old/usr/lib/systemd/network/99-default.link
	echo 'IDTYPE=sys_wwid IDNAME=naa.6000c29 DEVNAME=/dev/sda2 PVID=x PART=2' >old/etc/lvm/devices/system.devices
	printf '[connection]\nid=ens192\ntype=ethernet\ninterface-name=ens192\n[ipv4]\naddress1=192.0.2.20/24\nmethod=manual\n' >old/etc/NetworkManager/system-connections/ens192.nmconnection
	system() {
		(cd rd; find . | cut -c3- | grep . | cpio --quiet -o -H newc | gzip) >old/boot/initramfs-$v.img
		/sbin/mke2fs -q -t ext4 -d old $1.fs $2
		{ printf '\353\143'; head -c 508 /dev/zero; printf '\125\252'; tail -c +513 $1.fs; } >$1.raw
	}
	system rhel 20m
	: >rd/$m/kernel/drivers/scsi/ahci.ko.xz; : >rd/$m/kernel/drivers/scsi/sd_mod.ko.xz; echo '/dev/sda /var ext4 defaults 0 2' >old/etc/fstab
	system sata 2m
	cp disk.raw win.raw; printf '\7' | dd of=win.raw bs=1 seek=450 conv=notrunc; printf '\353R\220NTFS    ' | dd of=win.raw bs=1M seek=1 conv=notrunc
	sed 's/my%20root.vmdk/win.raw/' vm.ovf >win.ovf; tar cf win.ova win.ovf data.raw.gz win.raw`

// TestImportKnowsItsGuest runs duet vm import on a real host, beside an older and a current partner.
func TestImportKnowsItsGuest(t *testing.T) {
	tier.In(t, "slow")
	x := newImporting(t)
	// script runs its command by SHELL. Only if that shell execs it, as bash does, is it a typed one.
	x.env = append(x.env, "TZ=America/Chicago", "SHELL=/bin/bash")
	imagetest.Run(t, x.dir, guestsFromVMware)
	partnerReads := func(version int) {
		x.hear(t, link.Message{State: &api.Partner{Machine: machine.Version, Jails: true, Renews: true, CPUs: 4, Definitions: version}})
	}
	partnerReads(volume.DefinitionsVersion)
	t.Run("beside 0.3.0", func(t *testing.T) {
		for _, from := range []string{"win", "sata"} {
			out := x.output(t, "duet vm import "+from+".raw memory=64M", 0)
			if before, _, _ := strings.Cut(out, "is defined"); !strings.Contains(before, "It needs SATA disks, but the other host's release has no SATA") {
				t.Errorf("%s: nothing says so before the copy", from)
			}
			x.holds(t, from, x.file(t, from+".raw"))
		}
	})
	partnerReads(volume.NewestVersion)
	t.Run("Windows", func(t *testing.T) {
		for from, want := range map[string]string{
			"win.raw win --fix":                   "bios sata checkpoints America/Chicago",
			"- win size=2M <win.raw":              "bios sata checkpoints America/Chicago",
			"- win <win.ova":                      "bios sata checkpoints America/Chicago",
			"win.raw win rtc= disk_bus=virtio":    "bios  checkpoints ",
			"win.raw win boot=direct protection=": " sata  America/Chicago",
		} {
			out := x.output(t, "duet vm import "+from+" memory=64M", 0)
			if got := x.planned(t, "win"); got != want || !strings.Contains(out, "the guest is Windows") ||
				strings.Contains(out, "/boot") || strings.Contains(out, "loads its kernel") {
				t.Errorf("%s: %q", from, got)
			}
			x.holds(t, "win", x.file(t, "win.raw"))
		}
		r := api.ImportRequest{VM: "win", Create: &api.ImportOptions{Patch: map[string]any{"memory_mib": 64}, TimeZone: "Asia/Tokyo"}}
		if step := x.talk(t, r, "win.raw"); step.Found == nil || x.planned(t, "win") != "bios sata checkpoints Asia/Tokyo" {
			t.Errorf("by the web UI: %+v", step)
		}
		x.holds(t, "win", x.file(t, "win.raw"))
	})
	t.Run("notes come along, and the lock holds", func(t *testing.T) {
		s := esxitest.Start(t)
		s.Change(func() { s.Files[vmxOnESXi] = append(s.Files[vmxOnESXi], "annotation = \"<b>%s|0ACall Anna\"\n"...) })
		x.run(t, fromESXi(s)+" locked=yes", 0, "keeps its notes")
		x.run(t, "duet vm show my-vm", 0, "<b>%s\n", "Call Anna\n", "locked")
		x.run(t, "duet vm delete my-vm", 1, "locked=no")
		x.run(t, "duet disk import my-vm root win.raw", 1, "locked=no")
		x.run(t, "duet vm set my-vm locked=no", 0)
		x.holds(t, "my-vm", s.Disks...)
	})
	t.Run("a resumed import names what it sets", func(t *testing.T) {
		x.run(t, "head -c 1500000 win.raw | duet vm import - win size=2M memory=64M rtc=Asia/Tokyo", 1)
		x.run(t, "duet vm import win.raw win size=2M", 0, "gets rtc=America/Chicago")
		x.holds(t, "win", x.file(t, "win.raw"))
		x.run(t, "duet vm import win.raw root.bus=virtio", 2, "takes disk_bus=")
	})
	t.Run("Windows on ESXi", func(t *testing.T) {
		s := esxitest.Start(t)
		s.Change(func() { s.Files[vmxOnESXi] = append(s.Files[vmxOnESXi], "guestOS = windows2019srv-64\n"...) })
		out := x.output(t, fromESXi(s)+" --fix", 0)
		if strings.Count(out, "the guest is Windows") != 1 || !strings.Contains(out, "as its description says so") {
			t.Error("the guest's system isn't named once")
		}
		if got := x.planned(t, "my-vm"); got != "bios sata checkpoints America/Chicago" {
			t.Errorf("%q", got)
		}
		x.holds(t, "my-vm", s.Disks...)
	})
	t.Run("Linux without virtio", func(t *testing.T) {
		x.run(t, "duet vm import --dry-run sata.raw", 0, "its disks are on SATA")
		x.run(t, "duet vm import --dry-run sata.raw disk_bus=virtio", 1, "--add-drivers", "the VM has /dev/vda")
		for from, want := range map[string]string{
			"sata.raw":                           "bios sata  ",
			"- sata size=2M <sata.raw":           "bios sata  ",
			"sata.raw disk_bus= boot=bios --fix": "bios   ",
		} {
			out := x.output(t, "duet vm import "+from+" memory=64M", 0)
			if got := x.planned(t, "sata"); got != want || strings.Contains(out, "lacks drivers") == strings.Contains(want, "sata") {
				t.Errorf("%s: %q", from, got)
			}
			x.holds(t, "sata", x.file(t, "sata.raw"))
		}
	})
	t.Run("a person is asked", func(t *testing.T) {
		x.run(t, "echo n | script -qec 'duet vm import rhel.raw memory=64M' /dev/null", 1, "won't boot: The initrd", "Import it anyway?")
		if list, err := x.c.Disks(deadline(t)); err != nil || len(list) > 0 {
			t.Errorf("disks %+v, %v", list, err)
		}
		x.run(t, "echo y | script -qec 'duet vm import rhel.raw memory=64M' /dev/null", 0, "Import it anyway?", "won't boot until")
		x.holds(t, "rhel", x.file(t, "rhel.raw"))
	})
	t.Run("ESXi names obstacles before the copy", x.obstaclesOnESXi)
}

const vmxOnESXi = "[store 1] My VM/My VM.vmx"

// fromESXi is the command line that imports a mock's VM.
func fromESXi(s *esxitest.Server) string {
	return fmt.Sprintf("echo '%s' | duet vm import '%s' memory=96M --esxi-fingerprint %s", s.Source.Password, s.Source.URL, s.Source.Fingerprint)
}

func (x *importing) obstaclesOnESXi(t *testing.T) {
	s, disk, fetched := esxitest.Start(t), x.file(t, "rhel.raw"), 0
	s.Change(func() {
		s.Files["[store 1] My VM/My VM-flat.vmdk"] = disk
		s.Files[vmxOnESXi] = append(s.Files[vmxOnESXi], "ethernet0.present = TRUE\nethernet0.networkName = \"Büro a=b, 2\"\n"...)
		s.OnRequest = func(_ http.ResponseWriter, r *http.Request) bool {
			var from, to int
			fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &from, &to)
			fetched += to - from
			return false
		}
	})
	cures := []string{`--add-drivers "virtio_pci virtio_blk"`, "mv /etc/lvm/devices/system.devices"}
	x.run(t, "duet vm import --dry-run rhel.raw", 1, cures...)
	line := fromESXi(s)
	x.run(t, line+" --dry-run", 1, append(cures, `the network "Büro a=b, 2"`, "its snapshots take 1M", "wouldn't boot")...)
	s.Change(func() {
		if fetched >= len(disk)/2 {
			t.Errorf("%d MiB were fetched before the user heard that they have to be copied again", fetched>>20)
		}
	})
	x.run(t, line+" --map-network DMZ=20", 1, `no network "DMZ", but on "Büro a=b, 2"`)
	x.run(t, line+" --map-network DMZ", 2, "VM Network=20")
	if list, err := x.c.Disks(deadline(t)); err != nil || len(list) > 0 {
		t.Fatalf("disks %+v, %v", list, err)
	}

	before, _, _ := strings.Cut(x.output(t, line+" --map-network 'Büro a=b, 2=20' nic=mtu=1400", 0), " done: ")
	jobs, err := x.c.Jobs(deadline(t))
	succeeds(t, err)
	report := ""
	for _, j := range jobs {
		report += fmt.Sprint(j.Report)
	}
	for _, cure := range cures {
		if !strings.Contains(before, cure) || !strings.Contains(report, cure) {
			t.Errorf("%q is missing before the copy, or in the job's report: %s", cure, report)
		}
	}
	x.run(t, "duet vm set my-vm", 0, `"vlan": 20`, `"mtu": 1400`)
	x.holds(t, "my-vm", disk, s.Disks[1])
}

func (x *importing) file(t *testing.T, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(x.dir, name))
	succeeds(t, err)
	return b
}

// planned returns the fields of a VM that depend on its guest.
func (x *importing) planned(t *testing.T, vm string) string {
	t.Helper()
	text, err := x.c.Definition(deadline(t), vm)
	succeeds(t, err)
	var d volume.Definition
	succeeds(t, json.Unmarshal(text, &d))
	return strings.Join([]string{d.Boot, d.DiskBus, d.Protection, d.RTC}, " ")
}
