package emulated

import (
	"encoding/binary"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"
)

// Parted makes a disk with two partitions of the guest's, which has none: the system, and behind it what was in /boot. The system keeps its links
// /vmlinuz and /initrd.img, which lead nowhere then until the guest has mounted the other partition.
func Parted(t *testing.T, image string) string {
	t.Helper()
	dir := t.TempDir()
	root, files, kernels, whole := filepath.Join(dir, "root"), filepath.Join(dir, "files"), filepath.Join(dir, "kernels"), filepath.Join(dir, "disk")
	if err := os.Mkdir(files, 0o755); err != nil {
		t.Fatal(err)
	}
	RunTool(t, "cp", "--sparse=always", image, root)
	RunTool(t, "debugfs", "-R", "rdump /boot "+files, root)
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
	RunTool(t, "debugfs", "-w", "-f", commands, root)
	RunTool(t, "mke2fs", "-q", "-t", "ext4", "-d", filepath.Join(files, "boot"), kernels, "64m")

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
		RunTool(t, "dd", "status=none", "bs=1M", "conv=sparse,notrunc", "if="+part, "of="+whole, fmt.Sprintf("seek=%d", at>>20))
		at += info.Size()
		if err := os.Remove(part); err != nil {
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
