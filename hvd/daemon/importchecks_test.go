package daemon

import (
	"bytes"
	"encoding/binary"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/image/tier"
)

// wrongImages makes files that look like disks, and aren't the disk that their owner means.
func (x *importing) wrongImages(t *testing.T) {
	imagetest.Run(t, x.dir, `cp disk.raw root.img; for f in vpc vhdx vmdk; do qemu-img convert -O $f root.img base.$f; done`)
	read := func(name string) []byte {
		b, err := os.ReadFile(filepath.Join(x.dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	patched := func(b []byte, at int, text string) []byte { b = bytes.Clone(b); copy(b[at:], text); return b }
	noise := bytes.Repeat([]byte{0x9c, 1, 0xf3}, 10001)
	orphan := read("base.vpc")
	orphan[63]++ // dynamic becomes differencing, and the checksum follows
	binary.BigEndian.PutUint32(orphan[64:], binary.BigEndian.Uint32(orphan[64:])-1)
	child := patched(orphan, 512+64, "\x00b\x00a\x00s\x00e\x00.\x00v\x00p\x00c")
	for _, c := range []byte("base.vpc") {
		binary.BigEndian.PutUint32(child[512+36:], binary.BigEndian.Uint32(child[512+36:])-uint32(c))
	}
	stream, vhdx := read("my root.vmdk"), read("base.vhdx")
	table := bytes.Index(vhdx, []byte("metadata"))
	sectorItem := table + bytes.Index(vhdx[table:], []byte("\x1d\xbf\x41\x81"))
	for name, b := range map[string][]byte{
		"child.vhd": child, "orphan.vhd": orphan, "noise": noise,
		"a.vma": patched(noise, 0, "VMA\x00\x00\x00\x00\x01"), "a.e01": patched(noise, 0, "EVF\t\r\n\xff\x00"),
		"a.asif":        patched(noise, 0, "shdw\x00\x00\x00\x01"),
		"sesparse.vmdk": patched(noise, 0, "\xbe\xba\xfe\xca\x00\x00\x00\x00"),
		"a.dmg":         slices.Concat(x.root, []byte("koly\x00\x00\x00\x04\x00\x00\x02\x00"), make([]byte, 500)),
		"zeros.vmdk":    slices.Concat(stream[:64<<10], make([]byte, 64<<10)),
		"nofooter.vmdk": slices.Concat(stream[:len(stream)-1536], make([]byte, 1536)),
		"4k.raw":        patched(patched(x.root, 450, "\xee"), 4096, "EFI PART"),
		"4k.vhdx":       patched(vhdx, table+int(binary.LittleEndian.Uint32(vhdx[sectorItem+16:])), "\x00\x10"),
		"4k.vmdk":       patched(stream, 512+bytes.IndexByte(stream[512:], 0), "\nddb.logicalSectorSize = \"4096\"\n"),
		"other.vmdk":    imagetest.StreamVMDK(patched(x.root, 1<<20, "changed")),
	} {
		if err := os.WriteFile(filepath.Join(x.dir, name), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	imagetest.Run(t, x.dir, `qemu-img create -q -f vmdk -o subformat=twoGbMaxExtentSparse split.vmdk 2050M
		qemu-img create -q -f vmdk -o subformat=twoGbMaxExtentFlat flat.vmdk 2050M
		qemu-img create -q -f vmdk -b base.vmdk -F vmdk child.vmdk; qemu-img create -q -f qcow2 -b root.img -F raw child.qcow2
		qemu-img convert -O qcow2 noise noise.qcow2
		sed 's,/disk/a</rasd:HostResource>,&<Config key="virtualDiskFormat" value="native_4k"/>,' vm.ovf >4k.ovf
		tar cf 4k.ova 4k.ovf "my root.vmdk" data.raw.gz
		mkdir good; cp vm.ovf "my root.vmdk" good; gzip <root.img >good/data.raw.gz; (cd good; sha256sum --tag * >vm.mf)
		for d in bad spooled second edited; do cp -r good $d; done
		cp other.vmdk "bad/my root.vmdk"; cp one.qcow2 "spooled/my root.vmdk"; gzip -1 <root.img >second/data.raw.gz; echo >>edited/vm.ovf
		for d in good bad spooled second edited; do
			tar cf $d-early.ova -C $d vm.ovf vm.mf "my root.vmdk" data.raw.gz; tar cf $d-late.ova -C $d vm.ovf "my root.vmdk" data.raw.gz vm.mf
		done
		echo '{"name": "db", "memory_mib": 64, "disks": [{"name": "root", "size_bytes": "3M"}, {"name": "disk2", "size_bytes": "3M"}]}' >db.json`)
}

func TestImportNeverSucceedsWithWrongData(t *testing.T) {
	tier.In(t, "slow")
	x := newImporting(t)
	x.wrongImages(t)
	x.run(t, "duet create db.json", 0)
	x.ready(t, x.c, "db", "root")
	x.ready(t, x.c, "db", "disk2")
	t.Run("refused", x.refusesWrongDisks)
	t.Run("unknown data", x.keepsDataFromUnknown)
	t.Run("snapshot beside it", func(t *testing.T) {
		for base, child := range map[string]string{"base.vmdk": "child.vmdk", "base.vpc": "child.vhd", "root.img": "child.qcow2"} {
			x.run(t, "duet disk import db root "+base, 0, child+" beside it is based on "+base)
			x.run(t, "duet vm import "+base+" old memory=64M && duet delete old", 0, child+" beside it is based on "+base)
		}
	})
	t.Run("manifest", x.comparesManifests)
	t.Run("sectors", x.keepsSectors)
}

// keepsSectors wants a disk to have its last image's sector size, by whichever way that came.
func (x *importing) keepsSectors(t *testing.T) {
	has := func(after, vm, disk string, want int) {
		t.Helper()
		x.atRest(t, vm)
		all, err := x.c.Disks(deadline(t))
		i := slices.IndexFunc(all, func(d api.Disk) bool { return d.VM == vm && d.Name == disk })
		if err != nil || i < 0 || all[i].SectorBytes != want {
			t.Errorf("after %s: %+v, %v; want sectors of %d bytes on %s of %s", after, all, err, want, disk, vm)
		}
	}
	reset := func() {
		x.run(t, "duet disk import db root root.img --sector-size 512", 0)
		has("a reset", "db", "root", 512)
	}
	reset()
	x.run(t, "duet disk import db root 4k.raw", 1, "update both hosts")
	if !x.atRest(t, "db") {
		t.Error("a refused image has cost the disk its content")
	}
	succeeds(t, hostcfg.StorePartner(x.opt.Config, hostcfg.Peer{Key: peerKey}, hostcfg.Abilities{Machine: machine.Version, Jails: true, CPUs: 1, Extents: true}))
	x.run(t, "duet vm import root.img old memory=64M && duet delete old", 0, "boots by a BIOS, as its first disk has a boot sector")
	for _, file := range []string{"4k.raw", "4k.vhdx", "4k.vmdk", "4k.ova"} {
		for _, from := range []string{file, "- <" + file} {
			reset()
			x.run(t, "duet disk import db root "+from, 0, "disk root has sectors of 4096 bytes")
		}
		reset()
		x.talk(t, api.ImportRequest{VM: "db", Disks: []string{"root"}}, file)
		has(file+" in the web UI", "db", "root", 4096)
	}
	x.run(t, "duet disk import db root root.img", 0, "disk root has sectors of 4096 bytes") // nothing tells
	x.run(t, "duet disk list db | grep root; duet vm show db | grep -c 4Kn", 0, "ready, 4Kn", "\n1\n")
	x.run(t, "duet disk copy db root db twin", 0)
	has("a copy", "db", "twin", 4096)
	x.run(t, "duet disk import db root base.vhdx", 0)
	has("a VHDX of 512", "db", "root", 512)
	x.run(t, "duet vm import 4k.ova old", 0, "boots directly")
	has("vm import", "old", "root", 4096)
	has("vm import", "old", "disk2", 512)
	x.run(t, "duet disk import db root root.img --sector-size 520", 2, "expected 512 or 4096")
}

func (x *importing) refusesWrongDisks(t *testing.T) {
	files := map[string]string{
		"orphan.vhd": "its parent", "a.vma": "(VMA)", "a.e01": "(E01)", "a.asif": "(ASIF)", "a.dmg": "(DMG)", "sesparse.vmdk": "(SEsparse)",
		"zeros.vmdk": "damaged", "nofooter.vmdk": "damaged",
		"split-s002.vmdk": "a piece of", "flat-f002.vmdk": "a piece of", "noise": "--as-is",
		"bad-early.ova": "my root.vmdk doesn't match", "bad-late.ova": "my root.vmdk doesn't match", "spooled-late.ova": "my root.vmdk doesn't match",
	}
	x.run(t, "duet disk import db root root.img", 0)
	for file, want := range files {
		x.run(t, "duet disk import db root "+file, 1, want)
		if step := x.talk(t, api.ImportRequest{VM: "db", Disks: []string{"root"}}, file); !strings.Contains(step.Error, want) {
			t.Errorf("%s in the web UI: %+v", file, step)
		}
	}
	x.run(t, "duet disk import db root 'bad/my root.vmdk'", 1, "doesn't match")
	if !bytes.HasPrefix(export(t, x.c, "db", "root"), x.root) {
		t.Error("a refused file changed the disk")
	}
	delete(files, "flat-f002.vmdk") // a pipe has no name
	for file, want := range files {
		x.run(t, "duet disk import db root root.img", 0)
		x.run(t, "duet disk import db root - <"+file, 1, want)
		if x.atRest(t, "db") && !bytes.HasPrefix(export(t, x.c, "db", "root"), x.root) {
			t.Errorf("%s from a pipe is on a disk that is ready", file)
		}
	}
}

// atRest waits until no disk of a VM is worked on, and says whether it has disks that all are ready.
func (x *importing) atRest(t *testing.T, vm string) bool {
	var disks []api.Disk
	x.eventually(t, "the disks are at rest", func() bool {
		all, err := x.c.Disks(deadline(t))
		disks = slices.DeleteFunc(all, func(d api.Disk) bool { return d.VM != vm })
		return err == nil && !slices.ContainsFunc(disks, func(d api.Disk) bool { return d.Doing != "" || d.State != "ready" && d.State != "partial" })
	})
	return len(disks) > 0 && !slices.ContainsFunc(disks, func(d api.Disk) bool { return d.State != "ready" })
}

func (x *importing) keepsDataFromUnknown(t *testing.T) {
	x.run(t, "duet disk import db disk2 vm.ovf", 1, "(OVF)")
	x.run(t, "duet disk import db disk2 noise", 0)
	x.run(t, "duet disk import db disk2 db.json", 1, "doesn't replace the data")
	x.run(t, "(head -c 3145727 /dev/zero; echo) | duet disk import db disk2 - --as-is", 0)
	x.run(t, "duet disk import db disk2 noise", 1, "doesn't replace the data")
	x.run(t, "duet disk import db disk2 noise.qcow2", 0)
	if step := x.talk(t, api.ImportRequest{VM: "db", Disks: []string{"disk2"}}, "noise.qcow2"); step.Found == nil {
		t.Error(step.Error)
	}
	x.run(t, "duet vm import noise raw memory=64M && duet delete raw", 0)
}

func (x *importing) comparesManifests(t *testing.T) {
	web := httptest.NewServer(http.FileServer(http.Dir(x.dir)))
	defer web.Close()
	for dir, damaged := range map[string]string{"good": "", "bad": "my root.vmdk", "second": "data.raw.gz", "edited": "vm.ovf"} {
		url := web.URL + "/" + dir + "/vm.ovf"
		step := x.talk(t, api.ImportRequest{VM: "db", Disks: []string{"root", "disk2"}, URL: url})
		if (step.Found != nil) != (damaged == "") || !strings.Contains(step.Error, damaged) {
			t.Errorf("%s in the web UI: %+v", dir, step)
		}
		for _, from := range []string{dir + "/vm.ovf", dir + "-late.ova", "- <" + dir + "-early.ova", "- <" + dir + "-late.ova", url} {
			if damaged == "" {
				x.run(t, "duet vm import "+from, 0)
				x.atRest(t, "mail-server")
				x.holds(t, "mail-server", x.root)
				continue
			}
			for range 2 { // the second try resumes the first
				x.run(t, "duet vm import "+from, 1, damaged+" doesn't match")
				if x.atRest(t, "mail-server") {
					t.Errorf("%s: the VM can start", from)
				}
			}
			x.run(t, "! duet vm mail-server || duet delete mail-server", 0)
		}
	}
}
