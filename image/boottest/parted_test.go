package boottest

import (
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	guestboot "github.com/duet-ft/duet/hvd/boot"
	ext4fs "github.com/duet-ft/duet/hvd/boot/ext4"

	"github.com/duet-ft/duet/image/tier"
)

// parted makes a disk with two partitions of the guest's, which has none: the system, and behind it what was in /boot. The system keeps its links
// /vmlinuz and /initrd.img, which lead nowhere then until the guest has mounted the other partition.
func parted(t *testing.T, image string) string {
	t.Helper()
	dir := t.TempDir()
	root, files, kernels, whole := filepath.Join(dir, "root"), filepath.Join(dir, "files"), filepath.Join(dir, "kernels"), filepath.Join(dir, "disk")
	if err := os.Mkdir(files, 0o755); err != nil {
		t.Fatal(err)
	}
	ext4(t, "cp", "--sparse=always", image, root)
	ext4(t, "debugfs", "-R", "rdump /boot "+files, root)
	list, err := os.ReadDir(filepath.Join(files, "boot"))
	if err != nil {
		t.Fatal(err)
	}
	var remove strings.Builder
	for _, f := range list {
		remove.WriteString("rm " + path.Join("/boot", f.Name()) + "\n")
	}
	commands := filepath.Join(dir, "commands")
	if err := os.WriteFile(commands, []byte(remove.String()), 0o644); err != nil {
		t.Fatal(err)
	}
	ext4(t, "debugfs", "-w", "-f", commands, root)
	ext4(t, "mke2fs", "-q", "-t", "ext4", "-d", filepath.Join(files, "boot"), kernels, "64m")

	table := make([]byte, 1<<20)
	table[510], table[511] = 0x55, 0xaa
	at := int64(len(table))
	for i, part := range []string{root, kernels} {
		info, err := os.Stat(part)
		if err != nil {
			t.Fatal(err)
		}
		e := table[446+16*i:]
		e[4] = 0x83
		binary.LittleEndian.PutUint32(e[8:], uint32(at/512))
		binary.LittleEndian.PutUint32(e[12:], uint32(info.Size()/512))
		ext4(t, "dd", "status=none", "bs=1M", "conv=sparse,notrunc", "if="+part, "of="+whole, fmt.Sprintf("seek=%d", at>>20))
		if at += info.Size(); os.Remove(part) != nil {
			t.Fatal(err)
		}
	}
	f, err := os.OpenFile(whole, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(table, 0); err != nil {
		t.Fatal(err)
	}
	if err := f.Truncate(at); err != nil {
		t.Fatal(err)
	}
	return whole
}

// TestParted finds the kernel behind the system, and the system. TestInHost boots a guest from such a disk.
func TestParted(t *testing.T) {
	tier.In(t, "rest-others")
	f, err := os.Open(parted(t, guestImage(t)))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	image, err := guestboot.FindFor(f, info.Size(), "")
	if err != nil {
		t.Fatal(err)
	}
	system, err := ext4fs.Open(io.NewSectionReader(f, 1<<20, info.Size()-1<<20), info.Size()-1<<20)
	if err != nil {
		t.Fatal(err)
	}
	if image.Volume != "partition 2" || len(image.Initrd) == 0 || image.Root != "root=UUID="+system.UUID() {
		t.Errorf("%s, %d bytes of initrd, %s", image.Describe(), len(image.Initrd), image.Root)
	}
}
