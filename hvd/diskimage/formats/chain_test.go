package formats

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
)

// opens wants a file's disk and a part of its note, or else a part of an error.
func opens(t *testing.T, dir, name string, want []byte, says string) {
	t.Helper()
	im, err := Open(filepath.Join(dir, name), nil)
	got, err := content(im, err)
	switch {
	case want == nil && !strings.Contains(fmt.Sprint(err), says):
		t.Errorf("%s: %v, want %q", name, err, says)
	case want != nil && (err != nil || !bytes.Equal(got, want)):
		t.Errorf("%s: %d bytes that aren't the disk's, %v", name, len(got), err)
	case want != nil && !strings.Contains(im.Note, says):
		t.Errorf("%s: the note is %q", name, im.Note)
	case want != nil && strings.Contains(says, "is read through"):
		arrives(t, openFar(t, dir, name, new(traffic)), want)
	}
}

func TestSnapshotsReadAsInQEMU(t *testing.T) {
	dir := imagetest.Make(t, bytes.Repeat([]byte("\xebold "), 512<<10), `qemu-img convert -t unsafe -O qcow2 -c -o cluster_size=1M disk.raw 0.qcow2
		qemu-img create -q -f qcow2 -o cluster_size=4k -b 0.qcow2 -F qcow2 1.qcow2
		qemu-img create -q -f qcow2 -o extended_l2=on -b 1.qcow2 -F qcow2 2.qcow2 3M
		qemu-img convert -t unsafe -O vmdk -o subformat=monolithicFlat disk.raw 0.vmdk
		qemu-img create -q -f vmdk -o subformat=twoGbMaxExtentSparse -b 0.vmdk -F vmdk 1.vmdk
		qemu-io -t unsafe -c 'write -P 1 60k 70k' -c 'write -P 2 1M 8k' 1.vmdk
		qemu-img create -q -f vmdk -o zeroed_grain=on -b 1.vmdk -F vmdk 2.vmdk
		qemu-io -t unsafe -c 'write -P 1 60k 70k' -c 'write -z 1M 8k' 1.qcow2
		for f in qcow2 vmdk; do
			qemu-io -t unsafe -c 'write -P 3 64k 2k' -c 'write -z 70k 4k' -c 'write -z 512k 64k' 2.$f; qemu-img convert -t unsafe 2.$f want.$f
		done
		qemu-img create -q -f qcow2 -b 0.qcow2 -F raw raw.qcow2
		printf 'config.version = "8"\nscsi0:0.present = "TRUE"\nscsi0:0.fileName = "2.VMDK"\n' >vm.vmx; tar czf vm.tgz vm.vmx [012]*.vmdk`)
	for _, f := range []string{"qcow2", "vmdk"} {
		opens(t, dir, "2."+f, load(t, dir, "want."+f), fmt.Sprintf("is read through 1.%s, 0.%[1]s", f))
	}
	if got, err := content(Open(filepath.Join(dir, "raw.qcow2"), nil)); err != nil || !bytes.HasPrefix(got, []byte("QFI")) {
		t.Errorf("a parent that is said to be raw is decoded (%v)", err)
	}
	for _, name := range []string{"vm.vmx", ".", "vm.tgz"} {
		if got, err := firstDisk(OpenMachine(filepath.Join(dir, name), spooled(new(int)))); err != nil || !bytes.Equal(got, load(t, dir, "want.vmdk")) {
			t.Errorf("%s: %d bytes, %v", name, len(got), err)
		}
	}
	if _, err := Read(bytes.NewReader(load(t, dir, "2.qcow2")), "it", spooled(new(int))); !strings.Contains(fmt.Sprint(err), nameTheFile) {
		t.Errorf("from a pipe: %v", err)
	}
	imagetest.Run(t, dir, "qemu-io -t unsafe -c 'write 0 512' 0.vmdk")
	opens(t, dir, "2.vmdk", nil, "its parent 0.vmdk: it is another disk, or was written to")
}

func TestParentsStayInTheFolder(t *testing.T) {
	raw := bytes.Repeat([]byte{0xeb, 0}, 256)
	dir := imagetest.Make(t, raw, `mkdir d; qemu-img create -q -f qcow2 -o cluster_size=512 -u -b 000 -F qcow2 model 512; cd d; ln -s ../disk.raw link
		child() { qemu-img create -q -f qcow2 -u -b $2 -F $3 $1 512; }
		child up ../disk.raw raw; child absolute $PWD/../disk.raw raw; child linked link raw; child a b qcow2; child b a qcow2`)
	for _, name := range []string{"up", "absolute", "linked"} {
		opens(t, dir, "d/"+name, nil, "put that into the same folder")
	}
	opens(t, dir, "d/a", nil, "a loop through a")
	write(t, dir, "d/disk.raw", raw)
	opens(t, dir, "d/absolute", raw, "nothing proves that they are the same")

	model := load(t, dir, "model")
	write(t, dir, "000", raw)
	for i := range maxSnapshots + 1 {
		copy(model[binary.BigEndian.Uint64(model[8:]):], fmt.Sprintf("%03d", i))
		write(t, dir, fmt.Sprintf("%03d", i+1), model)
	}
	opens(t, dir, "255", raw, "is read through 254")
	opens(t, dir, "256", nil, "more than 255 snapshots")
}

// QEMU makes no differencing VHD, VHDX or VDI. So these are its files of a disk of "n", changed
// to keep only some of that.
func TestDifferencingDisks(t *testing.T) {
	old := bytes.Repeat([]byte{0xeb}, 4<<20)
	dir := imagetest.Make(t, old, `head -c 2M /dev/zero | tr '\0' n >new; truncate -s 4M new; mkdir Snapshots
		for f in 'vpc -o force_size' 'vhdx -o block_size=1M,block_state_zero=off' vdi; do
			qemu-img convert -t unsafe -O $f disk.raw base.${f%% *}; qemu-img convert -t unsafe -O $f new child.${f%% *}
		done`)
	with := func(sectors ...int) []byte {
		b := bytes.Clone(old)
		for _, s := range sectors {
			copy(b[512*s:], bytes.Repeat([]byte("n"), 512))
		}
		return b
	}
	write(t, dir, "child.vpc", differencingVHD(load(t, dir, "child.vpc"), load(t, dir, "base.vpc")))
	opens(t, dir, "child.vpc", with(0, 1, 15), "is read through base.vpc")
	write(t, dir, "child.vhdx", differencingVHDX(load(t, dir, "child.vhdx"), load(t, dir, "base.vhdx")))
	opens(t, dir, "child.vhdx", with(2048+6, 2048+7, 2048+8), "is read through base.vhdx")

	vdi := load(t, dir, "child.vdi")
	vdi[0x4c] = 4
	copy(vdi[0x1a8:], load(t, dir, "base.vdi")[0x188:0x198])
	binary.LittleEndian.PutUint32(vdi[512+4*2:], 1<<32-2) // discarded
	write(t, dir, "Snapshots/child.vdi", vdi)
	opens(t, dir, "base.vdi", old, "child.vdi beside it is based on base.vdi")
	opens(t, dir, "Snapshots/child.vdi", nil, "put that into the same folder")
	write(t, dir, "child.vdi", vdi)
	opens(t, dir, "child.vdi", slices.Concat(load(t, dir, "new")[:3<<20], old[3<<20:]), "is read through base.vdi")

	imagetest.Run(t, dir, "qemu-io -t unsafe -c 'write 0 512' base.vhdx")
	opens(t, dir, "child.vhdx", nil, "was written to after the snapshot")
	if _, err := Open(filepath.Join(dir, "child.vhdx"), nil); strings.Contains(fmt.Sprint(err), "convert") {
		t.Errorf("no conversion helps where a parent has changed: %v", err)
	}
}

// differencingVHD names its parent by the UUID alone.
func differencingVHD(b, parent []byte) []byte {
	be := binary.BigEndian
	b[63] = 4
	copy(b[512+40:], parent[68:84])
	bitmap := b[512*be.Uint32(b[be.Uint64(b[512+16:]):]):][:512]
	clear(bitmap)
	bitmap[0], bitmap[1] = 0xc0, 0x01
	for at, part := range map[int][]byte{64: b[:512], 36: b[512:1536]} {
		clear(part[at : at+4])
		sum := uint32(0)
		for _, c := range part {
			sum += uint32(c)
		}
		be.PutUint32(part[at:], ^sum)
	}
	return b
}

func differencingVHDX(b, parent []byte) []byte {
	const mib, table = 1 << 20, 2 << 20
	le, metadata := binary.LittleEndian, b[bytes.Index(b, []byte("metadata")):]
	metadata[64<<10+4] |= 2
	header := parent[64<<10:]
	if other := parent[128<<10:]; le.Uint64(other[8:]) > le.Uint64(header[8:]) {
		header = other
	}
	id := fmt.Sprintf("{%08X-%04X-%04X-%X-%X}", le.Uint32(header[32:]), le.Uint16(header[36:]), le.Uint16(header[38:]), header[40:42], header[42:48])
	entry, locator := metadata[32+32*int(metadata[10]):], metadata[128<<10:]
	copy(entry, "\x2d\x5f\xd3\xa8\x0b\xb3\x4d\x45\xab\xf7\xd3\xd8\x48\x34\xab\x0c\x00\x00\x02\x00")
	metadata[10]++
	locator[18] = 2
	for i, text := range []string{"parent_linkage", id, "relative_path", `..\Virtual Hard Disks\BASE.vhdx`} {
		le.PutUint32(locator[20+12*(i/2)+4*(i%2):], uint32(100*(i+1)))
		le.PutUint16(locator[28+12*(i/2)+2*(i%2):], uint16(2*len(text)))
		_, _ = binary.Encode(locator[100*(i+1):], le, utf16.Encode([]rune(text)))
	}
	second := le.Uint64(b[table+8:])
	clear(b[table : table+4*8])
	le.PutUint64(b[table+8:], second|7)
	le.PutUint64(b[table+8*4096:], uint64(len(b))|6)
	bitmap := make([]byte, mib)
	bitmap[256], bitmap[257] = 0xc0, 0x01
	return append(b, bitmap...)
}
