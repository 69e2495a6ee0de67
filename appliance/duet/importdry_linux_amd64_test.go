package main

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
)

func TestDryRunNeedsNoHost(t *testing.T) {
	t.Setenv("DUET_HOST", "")
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	dir := imagetest.Make(t, bytes.Repeat([]byte{0xeb, 0}, 2048), `qemu-img convert -t unsafe -O vdi disk.raw data.vdi
		mkdir -p old/boot old/etc; printf '\177ELF\2\1\1' >old/boot/vmlinuz-6; /sbin/mke2fs -q -t ext4 -d old good.raw 1m
		echo '/dev/sda5 /var ext4 defaults 0 2' >old/etc/fstab; /sbin/mke2fs -q -t ext4 -d old fstab.raw 1m; gzip -k good.raw
		{ printf '\353\143'; head -c 508 /dev/zero; printf '\125\252'; tail -c +513 good.raw; } >mbr.raw
		printf '%s\n' config.version=8 displayName=Shop memSize=512 numvcpus=12 ethernet0.present=TRUE ethernet0.address=02:00:00:00:00:01 \
			scsi0:0.present=TRUE scsi0:0.fileName=good.raw scsi0:1.present=TRUE scsi0:1.fileName=data.vdi \
			ide1:0.present=TRUE ide1:0.deviceType=cdrom-image ide1:0.fileName=a.iso ethernet0.networkName=DMZ >shop.vmx
		/sbin/mkfs.vfat -C esp.fs 1024; truncate -s 1M uefi.raw; cat esp.fs >>uefi.raw; echo 2048,,ef | /sbin/sfdisk -q --no-tell-kernel uefi.raw`)
	for _, c := range []struct {
		args  string
		boots bool
		want  []string
	}{
		{"shop.vmx", true, []string{
			"name shop memory 512M processors 8 old firmware BIOS", "network card 02:00:00:00:00:01",
			`disk root 1M, from good.raw disk disk2 1M, from data.vdi left out the CD or floppy image "a.iso"`, "had 12 processors",
		}},
		{"shop.vmx", true, []string{`card 1 was on the network "DMZ", and is on the hosts' network here`}},
		{"shop.vmx --map-network dmz=20", true, []string{`card 1 was on the network "DMZ", and is in VLAN 20 here`}},
		{"shop.vmx --map-network LAN=20", false, []string{`no network "LAN", but on "DMZ"`}},
		{"uefi.raw", false, []string{"won't boot its EFI system partition lacks EFI/BOOT/BOOTX64.EFI"}},
		{"good.raw cmdline=root=/dev/sda", false, []string{"won't boot", "root=/dev/vda"}},
		{"good.raw cmdline=root=/dev/sda --fix", true, []string{"The import fixes that"}},
		{"good.raw db memory=4G size=2G", true, []string{"name db memory 4G", "old firmware unknown boot direct", "disk root 2G note", "vmlinuz-6"}},
		{"good.raw.gz", true, []string{"name good ", "disk root 1M", "starts not checked"}},
		{"good.raw boot=firmware", false, []string{"won't boot its first disk has no EFI system partition"}},
		{"mbr.raw", true, []string{"boot bios", "starts its own boot loader, by a BIOS"}},
		{"mbr.raw cmdline=quiet", true, []string{"boot direct", "vmlinuz-6"}},
		{"mbr.raw --fix", true, []string{"boot direct, as only then do cmdline and --fix"}},
		{"good.raw boot=bios", false, []string{"won't boot its first disk has no boot sector"}},
		{"mbr.raw --sector-size 4096", true, []string{"boot direct, as --sector-size", "disk root 1M, with sectors of 4096 bytes"}},
		{"fstab.raw", false, []string{"won't boot", "/dev/sda5"}},
		{"data.vdi", false, []string{"won't boot no ext4"}},
		{"good.raw Mail", false, []string{"name: expected"}},
		{"good.raw cpus=16", false, []string{"cpus 16: expected"}},
		{"good.raw memry=4G", false, []string{"memry"}},
		{"good.raw boot=uefi", false, []string{`boot "uefi": expected`}},
		{"good.raw.gz size=512K", false, []string{"more than there is room for"}},
	} {
		var out bytes.Buffer
		err := run(t.Context(), strings.Fields("vm import --dry-run "+dir+"/"+c.args), nil, &out, io.Discard)
		for _, want := range c.want {
			if got := strings.Join(strings.Fields(fmt.Sprintln(&out, err)), " "); (err == nil) != c.boots || !strings.Contains(got, want) {
				t.Errorf("%s: %v, want %q in\n%s", c.args, err, want, &out)
			}
		}
	}
}
