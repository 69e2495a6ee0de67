package modelguest

import (
	"bytes"
	"context"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/duet-ft/duet/hvd/mem"
)

// The disk: a file system with the kernel, the store, and the blocks of Load.Blocks.
// Load.DataMiB follows them.
const (
	tableOnDisk = 2 << 20
	ringOnDisk  = tableOnDisk + tableBytes
	diskBytes   = ringOnDisk + ringBlocks*mem.PageSize
)

// Cmdline is that of a guest with an IPv4 address.
func Cmdline(ip string) string { return "root=/dev/vda " + ipArgument + ip }

// kernel is the least that hvd/boot loads. Nothing executes it.
func kernel() []byte {
	const at, headerSize, segmentSize = 1 << 20, 64, 56
	var b bytes.Buffer
	for _, part := range []any{
		elf.Header64{
			Ident: [16]byte{0x7f, 'E', 'L', 'F', byte(elf.ELFCLASS64), byte(elf.ELFDATA2LSB), 1}, Machine: uint16(elf.EM_X86_64),
			Entry: at, Phoff: headerSize, Phentsize: segmentSize, Phnum: 1,
		},
		elf.Prog64{Type: uint32(elf.PT_LOAD), Vaddr: at, Paddr: at, Filesz: 1, Memsz: 1},
	} {
		must(binary.Write(&b, le, part))
	}
	return b.Bytes()
}

// MakeDisk writes the guest's disk image into dir, and returns its path. dataMiB is Load.DataMiB.
func MakeDisk(ctx context.Context, dir string, dataMiB int) (string, error) {
	files, path := filepath.Join(dir, "model-files"), filepath.Join(dir, "model.img")
	if err := errors.Join(os.MkdirAll(files, 0o755), os.WriteFile(filepath.Join(files, "vmlinuz"), kernel(), 0o644)); err != nil {
		return "", err
	}
	mke2fs, err := exec.LookPath("mke2fs")
	if err != nil {
		mke2fs = "/sbin/mke2fs" // a user's PATH may lack it
	}
	said, err := exec.CommandContext(ctx, mke2fs, "-q", "-t", "ext2", "-d", files, path, fmt.Sprint(tableOnDisk>>10, "k")).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("mke2fs: %w: %s", err, said)
	}
	system, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	image := make([]byte, diskBytes+min(dataMiB, FilledMiB)<<20)
	copy(image, system)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(image[diskBytes:]) // it never fails
	return path, os.WriteFile(path, image, 0o644)
}
