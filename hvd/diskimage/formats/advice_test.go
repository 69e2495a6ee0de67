package formats

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
)

// These tests follow the advice of refusals, and compare the disks that come of it.

func TestDisksOfOneNameOnTwoDatastores(t *testing.T) {
	dir := imagetest.Make(t, bytes.Repeat([]byte{0xeb, 0}, 4096), `mkdir vm ds2; tr '\0' d <disk.raw | tr '\353' '\0' >data.raw
		qemu-img convert -O vmdk -o subformat=monolithicFlat disk.raw vm/shop.vmdk
		qemu-img convert -O vmdk -o subformat=monolithicFlat data.raw ds2/shop.vmdk
		printf 'config.version=8\nscsi0:0.present=TRUE\nscsi0:0.fileName=shop.vmdk\nscsi0:1.present=TRUE\nscsi0:1.fileName=/vmfs/ds2/shop.vmdk' >vm/a.vmx`)
	vm := filepath.Join(dir, "vm")
	for _, step := range [][2]string{
		{"under a name of its own", `cp ../ds2/shop.vmdk data.vmdk; cp ../ds2/shop-flat.vmdk data-flat.vmdk; sed -i 's,/vmfs/ds2/shop,data,' a.vmx`},
		{"shop.vmdk has a file of that name, too", `sed -i s/shop-flat/data-flat/ data.vmdk`},
	} {
		if _, err := firstDisk(OpenMachine(vm, nil)); !strings.Contains(fmt.Sprint(err), step[0]) {
			t.Fatalf("%v, want %q", err, step[0])
		}
		imagetest.Run(t, vm, step[1])
	}
	m, err := OpenMachine(vm, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	for _, want := range []string{"disk.raw", "data.raw"} {
		_, im, err := m.Next()
		if got, err := content(im, err); err != nil || !bytes.Equal(got, load(t, dir, want)) {
			t.Errorf("a disk isn't %s (%v)", want, err)
		}
	}
}

func TestDisksMayShareButNotBeAParent(t *testing.T) {
	raw := bytes.Repeat([]byte{0xeb, 0}, 4096)
	dir := imagetest.Make(t, raw, `qemu-img convert -O vmdk -o subformat=monolithicFlat disk.raw base.vmdk
		for f in a b; do qemu-img create -q -f vmdk -b base.vmdk -F vmdk $f.vmdk; done`)
	write(t, dir, "vm.ovf", description("a.vmdk", "b.vmdk"))
	if got, err := firstDisk(OpenMachine(dir, nil)); err != nil || !bytes.Equal(got, raw) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
	write(t, dir, "vm.vmx", []byte("config.version=8\nscsi0:0.present=TRUE\nscsi0:0.fileName=a.vmdk\n"+
		"scsi0:1.present=TRUE\nscsi0:1.fileName=/vmfs/ds2/base.vmdk"))
	if _, err := firstDisk(OpenMachine(filepath.Join(dir, "vm.vmx"), nil)); !errors.Is(err, errParentAsDisk) {
		t.Errorf("a disk with the name of the other one's parent: %v", err)
	}
}

func TestAdviceAboutAParentKeepsTheSnapshot(t *testing.T) {
	old := bytes.Repeat([]byte{0xeb, 0}, 4096)
	dir := imagetest.Make(t, old, `mkdir vm; qemu-img convert -O qed disk.raw base.qed; qemu-img convert -O qcow2 disk.raw disk.qcow2
		qemu-img create -q -f qcow2 -b base.qed -F qed snap.qcow2; qemu-img create -q -f qcow2 -b ../disk.qcow2 -F qcow2 vm/disk.qcow2
		for f in snap vm/disk; do qemu-io -c 'write -P 1 4k 4k' $f.qcow2; done`)
	opens(t, dir, "snap.qcow2", nil, "if you convert a file, take snap.qcow2")
	opens(t, dir, "vm/disk.qcow2", nil, "first give the snapshot another name")
	imagetest.Run(t, dir, "qemu-img convert -O raw snap.qcow2 new.raw; mv vm/disk.qcow2 vm/top.qcow2; cp disk.qcow2 vm")
	for _, name := range []string{"new.raw", "vm/top.qcow2"} {
		opens(t, dir, name, append(old[:4096:4096], bytes.Repeat([]byte{1}, 4096)...), "")
	}
}

func TestDiskIsNamedByItsPathInAnArchive(t *testing.T) {
	dir, root := twoDisks(t)
	imagetest.Run(t, dir, `mkdir -p vms/web vms/db; cp vm.ovf data.vmdk vms/web; cp data.vmdk vms/web/root.vmdk; cp vm.ovf root.vmdk vms/db
		gzip <disk.raw >vms/db/packed; split -d -a9 -b65536 disk.raw vms/db/cut.; cp disk.raw vms/db; cp disk.raw vms/db/data.vmdk.202401011
		tar cf a.tar ./vms/web/vm.ovf ./vms/web/*.vmdk ./vms/db; gzip -k a.tar`)
	for _, name := range strings.Fields("vms/db/root.vmdk db/root.vmdk disk.raw packed cut cut.000000001 data.vmdk.202401011") {
		opens(t, dir, "a.tar/"+name, root, "")
	}
	opens(t, dir, "a.tar.gz/vms/db/root.vmdk", root, "")
	opens(t, dir, "a.tar/web/root.vmdk", bytes.Repeat([]byte{1}, 4096), "")
	opens(t, dir, "a.tar/root.vmdk", nil, `both "vms/web/root.vmdk" and "vms/db/root.vmdk"`)
	opens(t, dir, "a.tar/b/root.vmdk", nil, "there is no disk b/root.vmdk")
}

func TestAdviceAboutAnInnerFile(t *testing.T) {
	dir := imagetest.Make(t, bytes.Repeat([]byte{0xeb, 0}, 4096), `qemu-img convert -O qed disk.raw a.qed; qemu-img convert -O qcow disk.raw a.qcow
		gzip -k a.qed a.qcow disk.raw; xz -0 disk.raw.gz`)
	write(t, dir, "vm.ovf", description("a.qed"))
	imagetest.Run(t, dir, "tar cf a.ova vm.ovf a.qed")
	for _, name := range strings.Fields("a.qed.gz a.qcow.gz disk.raw.gz.xz a.ova") {
		everyWay(t, dir, name, nil, "unpack the outer one")
	}
	if _, err := OpenMachine(filepath.Join(dir, "vm.ovf"), nil); err == nil || strings.Contains(err.Error(), "outer") {
		t.Errorf("a file beside its description: %v", err)
	}
}

func TestLateManifestOfACompressedArchive(t *testing.T) {
	dir, root := twoDisks(t)
	imagetest.Run(t, dir, "md5sum vm.ovf *.vmdk >vm.mf; tar cf a.ova vm.ovf root.vmdk data.vmdk vm.mf; gzip -k a.ova")
	everyWay(t, dir, "a.ova.gz", nil, "as an uncompressed file")
	opens(t, dir, "a.ova", root, "")
}

// bootable is a disk with boot code and an active partition.
func bootable() []byte {
	disk := bytes.Repeat([]byte{0xeb, 0x63, 0x90, 0}, 3<<10)
	clear(disk[446:510])
	copy(disk[446:], "\x80\x00\x00\x00\x83\x00\x00\x00\x01\x00\x00\x00\x01")
	copy(disk[510:], "\x55\xaa")
	return disk
}

func TestPieceOfASplitFile(t *testing.T) {
	raw := bootable()
	dir := imagetest.Make(t, raw, `split -b4k disk.raw a.; split -b4k -d disk.raw b.; split -b4k --numeric-suffixes=1 -a3 disk.raw c.
		cat c.* >joined; gzip <disk.raw >a.gz; for f in whole.001 whole.002 alone.001; do cp disk.raw $f; done`)
	for _, name := range strings.Fields("a.aa a.ac b.00 b.01 c.001 c.003") {
		opens(t, dir, name, nil, "join all pieces")
		if _, err := OpenMachine(filepath.Join(dir, name), nil); !errors.Is(err, errSplit) {
			t.Errorf("%s as a VM: %v", name, err)
		}
	}
	for _, name := range strings.Fields("joined a.gz whole.001 whole.002 alone.001") {
		opens(t, dir, name, raw, "")
	}
}

func TestBootDiskAmongKindsOfControllers(t *testing.T) {
	root := bootable()
	dir := imagetest.Make(t, root, "truncate -s 4k data.raw")
	write(t, dir, "vm.ovf", bytes.Replace(description("data.raw", "disk.raw"), []byte("d1</HostResource>"),
		[]byte("d1</HostResource><Parent>9</Parent></Item><Item><InstanceID>9</InstanceID><ResourceType>5</ResourceType>"), 1))
	imagetest.Run(t, dir, `sed 's/diskId="d1"/& ovf:boot="true"/' vm.ovf >told.ovf
		for f in vm told; do tar cf $f.ova $f.ovf data.raw disk.raw; gzip -k $f.ova; done`)
	for name, found := range map[string]bool{"vm.ovf": true, "vm.ova": true, "vm.ova.gz": false, "told.ova.gz": true} {
		m, err := OpenMachine(filepath.Join(dir, name), nil)
		got, err := firstDisk(m, err)
		if err != nil {
			t.Fatal(err)
		}
		if noted := strings.Contains(fmt.Sprint(m.LeftOut), `ovf:boot="true"`); bytes.Equal(got, root) != found || noted == found {
			t.Errorf("%s: the first disk is %s; left out: %v", name, m.Disks[0].File, m.LeftOut)
		}
	}
	opens(t, dir, "vm.ova", root, "")
}

func TestRefusalNamesTheCause(t *testing.T) {
	dir, _ := twoDisks(t)
	write(t, dir, "junk.ovf", append([]byte("\x01\x00<?xml version='1.0'?>"), description("root.vmdk")...))
	write(t, dir, "vm.vmcx", []byte("\x14\x20\x28\x01\x00"))
	imagetest.Run(t, dir, "md5sum root.vmdk >a.mf; md5sum data.vmdk | sed s/data/root/ >b.mf")
	for name, want := range map[string]string{"junk.ovf": "the VM's description: XML", "vm.vmcx": "Hyper-V", "root.vmdk": "b.mf"} {
		if _, err := firstDisk(OpenMachine(filepath.Join(dir, name), nil)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %q", name, err, want)
		}
	}
}

// convertAsAdvised runs the qemu-img command that is advised for the first file, on all of them.
func convertAsAdvised(t *testing.T, dir string, names ...string) {
	t.Helper()
	file := load(t, dir, names[0])
	kind := diskimage.Look(diskimage.Sample{Head: file, End: file[len(file)-diskimage.EndSize:]})
	command := regexp.MustCompile(`qemu-img .*? disk.raw`).FindString(kind.Cure)
	if command == "" {
		t.Fatalf("%s: no command in %q", names[0], kind.Cure)
	}
	imagetest.Run(t, dir, strings.Replace(command, "FILE", strings.Join(names, " "), 1))
}

func TestAdviceAboutASplitParallelsDisk(t *testing.T) {
	raw := append(bytes.Repeat([]byte{0xeb, 0}, 1<<19), bytes.Repeat([]byte{1}, 1<<20)...)
	dir := imagetest.Make(t, raw, `split -b 1M disk.raw; rm disk.raw
		for f in xa?; do qemu-img convert -O parallels $f $f.hds; rm $f; done`)
	convertAsAdvised(t, dir, "xaa.hds", "xab.hds")
	opens(t, dir, "disk.raw", raw, "")
}

func TestAdviceAboutADMG(t *testing.T) {
	// Two chunks of one sector: the first is stored, the second is zeros.
	sector, table, trailer := bytes.Repeat([]byte{0xeb, 0}, 256), make([]byte, 204), make([]byte, 512)
	copy(table, "mish")
	for _, field := range []uint64{1 << 32, 0, 1, 0, 512, 2 << 32, 1, 1, 512, 0} {
		table = binary.BigEndian.AppendUint64(table, field)
	}
	plist := "<data>" + base64.StdEncoding.EncodeToString(table) + "</data>"
	copy(trailer, "koly\x00\x00\x00\x04\x00\x00\x02\x00")
	for at, field := range map[int]int{32: 512, 216: 512, 224: len(plist), 492: 2} {
		binary.BigEndian.PutUint64(trailer[at:], uint64(field))
	}
	dir := t.TempDir()
	write(t, dir, "download", slices.Concat(sector, []byte(plist), trailer))
	imagetest.Run(t, dir, "gzip -k download")
	opens(t, dir, "download.gz", nil, "save it unpacked")
	convertAsAdvised(t, dir, "download")
	opens(t, dir, "disk.raw", append(sector, make([]byte, 512)...), "")
}
