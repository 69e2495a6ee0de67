package boot

import (
	"bytes"
	"errors"
	"maps"
	"strings"
	"testing"
)

// lvm is a partition that LVM has.
func lvm() []byte {
	b := make([]byte, 1<<20)
	copy(b[512:], "LABELONE")
	return b
}

// TestConfigured boots guests whose root file system can't be read here, by what their boot loader says.
func TestConfigured(t *testing.T) {
	files := map[string]string{
		"vmlinuz-1": string(bzImage(1)), "initrd.img-1": "one!!", "vmlinuz-2": string(bzImage(2)), "initrd.img-2": "two", "ucode": "ucode",
		"grub/grub.cfg": "menuentry 'Linux' {\n  search --fs-uuid --set=root " + strings.ToUpper(uuid) + "\n" +
			"  linux /vmlinuz-1 BOOT_IMAGE=x root=/dev/mapper/vg-root ro console=tty0 quiet crashkernel=auto rd.lvm.lv=vg/root \"dyndbg=file a +p\" clocksource=hpet\n" +
			"  initrd /initrd.img-1 /ucode\n}\n",
	}
	boot := disk(t, files)
	image := partitioned(true, lvm(), boot)
	find := func(b []byte, cmdline string) (*Image, error) {
		return FindFor(bytes.NewReader(b), int64(len(b)), cmdline)
	}
	img, err := find(image, "quiet")
	if err != nil {
		t.Fatal(err)
	}
	if img.Kernel[0] != 1 || string(img.Initrd) != "one!!\x00\x00\x00ucode" || img.Version != "1" {
		t.Errorf("kernel %d, initrd %q", img.Kernel[0], img.Initrd)
	}
	if got, want := img.Cmdline(Options{Cmdline: "mine=1"}), `root=/dev/mapper/vg-root ro rd.lvm.lv=vg/root "dyndbg=file a +p" console=ttyS0 clocksource=tsc `; !strings.HasPrefix(got, want) || !strings.HasSuffix(got, " mine=1") {
		t.Errorf("arguments %q", got)
	}
	if got, want := img.Describe(), `/vmlinuz-1 of partition 2, as /grub/grub.cfg of partition 2 says, with root=/dev/mapper/vg-root ro rd.lvm.lv=vg/root "dyndbg=file a +p"`; got != want {
		t.Errorf("it is told as %q", got)
	}

	if got, err := Look(bytes.NewReader(image), int64(len(image)), "quiet"); err != nil || got != img.Describe() {
		t.Errorf("by a look it is %q (%v)", got, err)
	}

	// Who names the root file system has the newest kernel, and nothing of the boot loader's, as ever.
	img, err = find(image, "root=/dev/vda3")
	if err != nil {
		t.Fatal(err)
	}
	if args := img.Cmdline(Options{Cmdline: "root=/dev/vda3"}); img.Kernel[0] != 2 || img.Root != "" || img.From != "" || !strings.HasPrefix(args, "rw console=ttyS0 clocksource=tsc ") {
		t.Errorf("kernel %d, arguments %q", img.Kernel[0], args)
	}
	if got := img.Describe(); got != "/vmlinuz-2 of partition 2" {
		t.Errorf("it is told as %q", got)
	}

	// So has a guest with its root on ext4.
	img, err = find(partitioned(false, boot, disk(t, map[string]string{"etc/": "", "usr/": ""})), "")
	if err != nil {
		t.Fatal(err)
	}
	if args := img.Cmdline(Options{}); img.Kernel[0] != 2 || !strings.HasPrefix(args, "root=UUID="+uuid+" rw console=ttyS0 clocksource=tsc ") {
		t.Errorf("kernel %d, arguments %q", img.Kernel[0], args)
	}

	for name, change := range map[string]map[string]string{
		"no configuration": {"grub/grub.cfg": ""},
		"no root=":         {"grub/grub.cfg": "menuentry x {\nlinux /vmlinuz-1\n}\n"},
		"no such kernel":   {"grub/grub.cfg": "menuentry x {\nlinux /vmlinuz-3 root=x\n}\n"},
	} {
		other := maps.Clone(files)
		maps.Copy(other, change)
		img, err := find(partitioned(true, lvm(), disk(t, other)), "")
		const want = "the disk's root file system wasn't found: the kernel is /vmlinuz-2 of partition 2; partition 2 holds ext4 without /etc and /usr, partition 1 holds LVM, " +
			"and no boot loader's configuration beside the kernel says root=; name it in the VM's cmdline, such as: duet vm set NAME cmdline=root="
		if !errors.Is(err, ErrNoRoot) || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: %+v, %v", name, img, err)
		}
	}
}

func TestLargeConfiguration(t *testing.T) {
	image := partitioned(true, lvm(), disk(t, map[string]string{
		"vmlinuz-1": string(bzImage(1)), "initrd.img-1": "one",
		"grub/grub.cfg": "menuentry x {\nlinux /vmlinuz-1 root=/dev/mapper/vg-root\n}\n" + strings.Repeat("#\n", 1<<19),
	}))
	_, err := FindFor(bytes.NewReader(image), int64(len(image)), "")
	if !errors.Is(err, ErrNoRoot) || !strings.Contains(err.Error(), "/grub/grub.cfg") || !strings.Contains(err.Error(), "at most 1048576") {
		t.Errorf("the error doesn't name the file and its limit: %v", err)
	}
}

// failing can't read one place of a disk.
type failing struct {
	*bytes.Reader
	from, to int64
}

var errDisk = errors.New("the disk can't be read")

func (f failing) ReadAt(b []byte, off int64) (int, error) {
	if off < f.to && off+int64(len(b)) > f.from {
		return 0, errDisk
	}
	return f.Reader.ReadAt(b, off)
}

// TestUnreadable: nothing else is booted because a part of the disk can't be read at the moment.
func TestUnreadable(t *testing.T) {
	system := disk(t, map[string]string{"etc/": "", "usr/": "", "boot/vmlinuz-1": string(bzImage(1)), "boot/initrd.img-1": "one"})
	image := partitioned(true, system, system)
	if img, err := Find(bytes.NewReader(image), int64(len(image))); err != nil || img.Volume != "partition 1" {
		t.Fatalf("%+v, %v", img, err)
	}
	for at := int64(0); at < 9<<20; at += 64 << 10 {
		img, err := Find(failing{bytes.NewReader(image), at, at + 64<<10}, int64(len(image)))
		if err == nil && img.Volume != "partition 1" || err != nil && !errors.Is(err, errDisk) {
			t.Errorf("without the 64 KiB at %d: %v, %v", at, img, err)
		}
	}
}
