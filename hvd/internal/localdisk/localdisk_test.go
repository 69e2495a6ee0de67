package localdisk

import (
	"bytes"
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/signature"
)

const size = 16 << 20

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func put(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		path := filepath.Join(dir, name)
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must(t, os.WriteFile(path, []byte(text), 0o600))
	}
}

// addDisk describes a disk in h's sysfs, and makes a file for its device.
func addDisk(t *testing.T, h Host, name string, sysfs map[string]string) string {
	dir := h.root + "/sys/block/" + name
	put(t, dir, map[string]string{"size": "32768\n", "queue/logical_block_size": "512\n", "device/model": "Disk  1\n"})
	put(t, dir, sysfs)
	put(t, h.root, map[string]string{"dev/" + name: ""})
	must(t, os.Truncate(h.root+"/dev/"+name, size))
	return h.root + "/dev/" + name
}

func newHost(t *testing.T, mountinfo string) Host {
	h := Host{t.TempDir()}
	put(t, h.root, map[string]string{"proc/self/mountinfo": mountinfo})
	return h
}

func refuses(t *testing.T, disks Disks, device, want string) {
	t.Helper()
	if d, err := disks.Open(device); d != nil || err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%s: %v, want %q", device, err, want)
	}
}

func TestHostList(t *testing.T) {
	h := newHost(t, "1 1 8:2 / / ro - squashfs /dev/root ro\n2 1 0:40 / /data rw - btrfs /dev/sdb1 rw\n"+
		"3 1 253:0 / /perm rw - ext4 /dev/mapper/x rw\n4 1 7:0 / /mnt rw - ext4 /dev/loop0 rw\n")
	nvme := addDisk(t, h, "nvme0n1", map[string]string{"dev": "259:0", "device/serial": " S1 \n", "queue/logical_block_size": "4096"})
	sda := addDisk(t, h, "sda", map[string]string{"sda2/dev": "8:2\n", "device/vendor": "ATA ", "device/vpd_pg80": "\x00\x80\x00\x28  W2\x1b"})
	sdb := addDisk(t, h, "sdb", map[string]string{"sdb1/dev": "8:17"})
	sdc := addDisk(t, h, "sdc", map[string]string{"sdc1/holders/dm-0/dev": "253:0"})
	vda := addDisk(t, h, "vda", map[string]string{"vda1/dev": "8:20", "device/vendor": "0x1af4", "serial": "V3"})
	unlisted := []string{
		addDisk(t, h, "sr0", nil), addDisk(t, h, "sdd", map[string]string{"ro": "1"}),
		addDisk(t, h, "sde", map[string]string{"size": "0"}), addDisk(t, h, "nvme0c0n1", map[string]string{"hidden": "1"}),
		addDisk(t, h, "loop0", nil), h.root + "/dev/sda2", h.root + "/dev/../dev/sda",
	}
	must(t, os.RemoveAll(h.root+"/sys/block/loop0/device"))
	list, err := h.List()
	must(t, err)
	if diff := cmp.Diff([]api.LocalDisk{
		{Device: nvme, Model: "Disk 1", Serial: "S1", Bytes: size, BlockSize: 4096},
		{Device: sda, Model: "ATA Disk 1", Serial: "W2", Bytes: size, BlockSize: 512, Boot: true},
		{Device: sdb, Model: "Disk 1", Bytes: size, BlockSize: 512, Boot: true},
		{Device: sdc, Model: "Disk 1", Bytes: size, BlockSize: 512, Boot: true},
		{Device: vda, Model: "Disk 1", Serial: "V3", Bytes: size, BlockSize: 512},
	}, list); diff != "" {
		t.Error(diff)
	}
	refuses(t, h, sda, "boot disk")
	for _, device := range unlisted {
		refuses(t, h, device, "has no disk")
	}
}

func holdsOf(t *testing.T, disks Disks) string {
	t.Helper()
	list, err := disks.List()
	must(t, err)
	return list[0].Holds
}

// TestListReadsOnlyAfterWrites changes a disk's content, at first without the kernel's counter.
func TestListReadsOnlyAfterWrites(t *testing.T) {
	h := newHost(t, "")
	device := addDisk(t, h, "sda", map[string]string{"queue/iostats": "1", "stat": "1 0 0 0 7 0 0 0 0 0 0 0 0"})
	holdsOf(t, h)
	put(t, h.root, map[string]string{"dev/sda": "DUETMIRR", "sys/block/sda/stat": "9 0 0 0 7 0 0 0 0 0 0 0 0"})
	must(t, os.Truncate(device, size))
	probes.of[device].at = time.Now().Add(time.Hour) // however slow this test is
	if got := holdsOf(t, h); got != "" {
		t.Errorf("it was read again: %q", got)
	}
	put(t, h.root, map[string]string{"sys/block/sda/stat": "9 0 0 0 8 0 0 0 0 0 0 0 0"})
	if got := holdsOf(t, h); got != signature.Mirror {
		t.Errorf("after a write: %q", got)
	}
}

// TestListWithHungDisk has a FIFO for the serial number, whose read doesn't return.
func TestListWithHungDisk(t *testing.T) {
	t.Parallel()
	h := newHost(t, "")
	device, fifo := addDisk(t, h, "vda", nil), h.root+"/sys/block/vda/serial"
	must(t, unix.Mkfifo(fifo, 0o600))
	var seen [2]*probe
	for i := range seen {
		if got := holdsOf(t, h); got != Unreadable {
			t.Errorf("holds %q", got)
		}
		seen[i] = h.probe(api.LocalDisk{Device: device})
	}
	if seen[0] != seen[1] {
		t.Error("each call leaves a goroutine behind")
	}
	must(t, os.WriteFile(fifo, nil, 0))
	<-seen[0].done
	must(t, os.Remove(fifo))
	if got := holdsOf(t, h); got != "" {
		t.Errorf("after its return it holds %q", got)
	}
}

// exercise writes, zeroes and reads back from buffers of any alignment, in parallel.
func exercise(t *testing.T, disks Disks, device string, block int) {
	d, err := disks.Open(device)
	must(t, err)
	refuses(t, disks, device, "in use")
	want := make([]byte, size)
	rand.Read(want)
	var all sync.WaitGroup
	for i, n := range []int{block, 64 << 10, 64<<10 + block, 1 << 20, 2<<20 + block, 4 * block} {
		all.Go(func() {
			at, buf := i*(2<<20+64<<10)+block, aligned(n + 1)[i%2:][:n]
			copy(buf, want[at:])
			_, err := d.WriteAt(buf, int64(at))
			got := aligned(n + 1)[1-i%2:][:n]
			if _, e := d.ReadAt(got, int64(at)); err != nil || e != nil || !bytes.Equal(got, want[at:][:n]) {
				t.Errorf("%d bytes: %v, %v", n, err, e)
			}
		})
	}
	all.Wait()
	copy(want, "DUETMIRR")
	must(t, d.WriteDurably(append(aligned(1), want...)[1:], 0))
	must(t, d.Zero(int64(3*block), 2<<20))
	clear(want[3*block:][:2<<20])
	must(t, d.(*disk).writeZeros(8<<20, int64(1<<20+block)))
	clear(want[8<<20:][:1<<20+block])
	must(t, d.Flush())
	if _, err := d.WriteAt(want[:2*block], int64(size-block)); err == nil || d.Zero(size, int64(block)) == nil {
		t.Error("it writes behind the end")
	}
	if got := holdsOf(t, disks); got != signature.Mirror {
		t.Errorf("while it is open, it holds %q", got)
	}
	must(t, d.Close())
	if d.Flush() == nil {
		t.Error("a closed disk flushes")
	}
	if got, err := os.ReadFile(device); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the content differs: %v", err)
	}
	d, err = disks.Open(device)
	must(t, err)
	must(t, d.Close())
}

func TestFiles(t *testing.T) {
	f := Files{t.TempDir()}
	put(t, f.Dir, map[string]string{"a": "", "boot": strings.Repeat("x", 512)})
	must(t, os.Truncate(f.Dir+"/a", size))
	refuses(t, f, f.Dir+"/boot", "boot disk")
	refuses(t, f, f.Dir+"/c", "has no disk")
	exercise(t, f, f.Dir+"/a", 512)
}

// TestLoopDevice uses a real block device and its real sysfs, to which it adds "device".
func TestLoopDevice(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("the rest needs root: a loop device")
	}
	for _, block := range []int{512, 4096} {
		h := newHost(t, "")
		file := h.root + "/file"
		must(t, os.WriteFile(file, make([]byte, size), 0o600))
		out, err := exec.Command("losetup", "-f", "--show", "-b", strconv.Itoa(block), file).Output()
		if err != nil {
			t.Skipf("no loop device here: %v", err)
		}
		loop := strings.TrimSpace(string(out))
		t.Cleanup(func() { must(t, exec.Command("losetup", "-d", loop).Run()) })
		name := filepath.Base(loop)
		put(t, h.root, map[string]string{"sys/block/" + name + "/device": "", "dev/null": ""})
		must(t, os.Symlink(loop, h.root+loop))
		for _, attribute := range []string{"size", "queue", "stat", "diskseq", "dev", "ro", "hidden"} {
			path := "/sys/block/" + name + "/" + attribute
			must(t, os.Symlink(path, h.root+path))
		}
		list, err := h.List()
		if want := (api.LocalDisk{Device: h.root + loop, Bytes: size, BlockSize: block}); err != nil || len(list) != 1 || list[0] != want {
			t.Fatalf("%+v, %v", list, err)
		}
		exercise(t, h, h.root+loop, block)
		exerciseDevice(t, h, h.root+loop)
	}
}
