package formats

import (
	"archive/tar"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
)

func write(t *testing.T, dir, name string, b []byte) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), b, 0o600); err != nil {
		t.Fatal(err)
	}
}

func load(t *testing.T, dir, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// description is an OVF that understates its disks' sizes. Each file is a name and more attributes.
func description(files ...string) []byte {
	var refs, disks, items string
	for i, f := range files {
		name, more, _ := strings.Cut(f, " ")
		refs += fmt.Sprintf(`<File id="f%d" href="%s" %s/>`, i, name, more)
		disks += fmt.Sprintf(`<Disk diskId="d%d" fileRef="f%[1]d" capacity="512"/>`, i)
		items += fmt.Sprintf(`<Item><ResourceType>17</ResourceType><HostResource>ovf:/disk/d%d</HostResource></Item>`, i)
	}
	return fmt.Appendf(nil, `<Envelope><References>%s</References><DiskSection>%s</DiskSection>
		<VirtualSystem><VirtualHardwareSection>%s</VirtualHardwareSection></VirtualSystem></Envelope>`, refs, disks, items)
}

func content(im *Image, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	defer im.Close()
	return io.ReadAll(im.Reader())
}

// firstDisk reads all disks of a VM, and returns the first.
func firstDisk(m *Machine, err error) (first []byte, _ error) {
	if err != nil {
		return nil, err
	}
	defer m.Close()
	for {
		i, im, err := m.Next()
		if err == io.EOF {
			return first, nil
		}
		b, err := content(im, err)
		if err != nil {
			return nil, err
		}
		if i == 0 {
			first = b
		}
	}
}

// everyWay imports a file as a disk and as a VM, by its name and from a pipe. It wants a first disk,
// or else an error.
func everyWay(t *testing.T, dir, name string, want []byte, fails string) {
	t.Helper()
	path, b, spool := filepath.Join(dir, name), load(t, dir, name), spooled(new(int))
	for way, read := range map[string]func() ([]byte, error){
		"disk":      func() ([]byte, error) { return content(Open(path, spool)) },
		"disk pipe": func() ([]byte, error) { return content(Read(bytes.NewReader(b), name, spool)) },
		"VM":        func() ([]byte, error) { return firstDisk(OpenMachine(path, spool)) },
		"VM pipe":   func() ([]byte, error) { return firstDisk(ReadMachine(bytes.NewReader(b), name, -1, nil, spool)) },
	} {
		got, err := read()
		if fails == "" && (err != nil || !bytes.Equal(got, want)) || fails != "" && !strings.Contains(fmt.Sprint(err), fails) {
			t.Errorf("%s as a %s: %d bytes, %v", name, way, len(got), err)
		}
	}
}

// twoDisks makes root.vmdk and data.vmdk, and returns the first one's content.
func twoDisks(t *testing.T) (dir string, root []byte) {
	root = append([]byte("\xeb\x00"), imagetest.Raw(4, 256<<10-2)...)
	dir = imagetest.Make(t, root, "qemu-img convert -t unsafe -O qcow2 disk.raw root.qcow2")
	write(t, dir, "root.vmdk", imagetest.StreamVMDK(root))
	write(t, dir, "data.vmdk", imagetest.StreamVMDK(bytes.Repeat([]byte{1}, 4096)))
	write(t, dir, "vm.ovf", description("root.vmdk", "data.vmdk"))
	return dir, root
}

func TestBootDiskIsTheDescriptions(t *testing.T) {
	dir, root := twoDisks(t)
	write(t, dir, "raw.ovf", description("disk.raw", "data.vmdk"))
	write(t, dir, "gz.ovf", description(`root.vmdk.gz compression="gzip"`, "data.vmdk"))
	write(t, dir, "lie.ovf", description(`disk.raw compression="gzip"`))
	imagetest.Run(t, dir, `gzip -k root.vmdk; tar cf turned.ova vm.ovf data.vmdk root.vmdk; tar cf last.ova data.vmdk root.vmdk vm.ovf
		tar cf raw.ova raw.ovf data.vmdk disk.raw; tar cf gz.ova gz.ovf data.vmdk root.vmdk.gz; tar cf lie.ova lie.ovf disk.raw`)
	for _, name := range []string{"turned.ova", "last.ova", "raw.ova", "gz.ova"} {
		everyWay(t, dir, name, root, "")
		m, err := ReadMachine(bytes.NewReader(load(t, dir, name)), name, -1, nil, spooled(new(int)))
		if _, err := firstDisk(m, err); err != nil || m.Disks[0].Size != int64(len(root)) {
			t.Errorf("%s: the image's size doesn't win: %v", name, err)
		}
	}
	everyWay(t, dir, "lie.ova", nil, "it isn't compressed, as the VM's description says; if you unpacked it, remove its ovf:compression")
}

func TestBootDiskOnAnotherBus(t *testing.T) {
	boot := make([]byte, 4096)
	boot[0], boot[510], boot[511] = 0xeb, 0x55, 0xaa
	dir := t.TempDir()
	write(t, dir, "ide.raw", boot)
	write(t, dir, "a.vmx", []byte("config.version=8\nscsi0:1.present=TRUE\nscsi0:1.fileName=scsi.raw\nide0:0.present=TRUE\nide0:0.fileName=ide.raw"))
	for want, scsi := range map[string][]byte{"ide.raw 0": make([]byte, 4096), "scsi.raw 1": boot} {
		write(t, dir, "scsi.raw", scsi)
		m, err := OpenMachine(dir, nil)
		first, err := firstDisk(m, err)
		if err != nil || !bytes.Equal(first, boot) || fmt.Sprint(m.Disks[0].File, " ", len(m.LeftOut)) != want {
			t.Errorf("%+v, %v; want %s", m, err, want)
		}
	}
}

func TestArchiveOfTwoVMsNamesTheOther(t *testing.T) {
	dir, _ := twoDisks(t)
	imagetest.Run(t, dir, "mkdir a b; cp vm.ovf *.vmdk a; cp a/* b; tar cf two.tar a/vm.ovf a/*.vmdk b; gzip -k two.tar")
	for _, name := range []string{"two.tar", "two.tar.gz"} {
		m, err := OpenMachine(filepath.Join(dir, name), nil)
		if _, err := firstDisk(m, err); err != nil || len(m.LeftOut) != 1 || !strings.Contains(m.LeftOut[0], "b/vm.ovf") {
			t.Fatalf("%s: %+v, %v", name, m, err)
		}
	}
	im, err := Open(filepath.Join(dir, "two.tar"), nil)
	if _, err := content(im, err); err != nil || !strings.Contains(im.Note, "b/vm.ovf") {
		t.Errorf("as a disk: %+v, %v", im, err)
	}
}

func TestDiskOfAnyArchiveCanBeNamed(t *testing.T) {
	dir, root := twoDisks(t)
	imagetest.Run(t, dir, "tar cf one.tar root.qcow2; gzip -k one.tar")
	for _, name := range []string{"one.tar/root.qcow2", "one.tar.gz/root.qcow2"} {
		if got, err := firstDisk(OpenMachine(filepath.Join(dir, name), spooled(new(int)))); err != nil || !bytes.Equal(got, root) {
			t.Errorf("%s: %d bytes, %v", name, len(got), err)
		}
	}
}

func TestChunks(t *testing.T) {
	dir, root := twoDisks(t)
	write(t, dir, "sized.ovf", description(`c size="262144" chunkSize="65536"`, "data.vmdk"))
	write(t, dir, "unsized.ovf", description(`c chunkSize="65536"`, "data.vmdk"))
	write(t, dir, "gz.ovf", description(`z chunkSize="500" compression="gzip"`))
	imagetest.Run(t, dir, `split -d -a9 -b65536 disk.raw c.; head -c 4096 disk.raw >small; gzip <small | split -d -a9 -b500 - z.
		sha256sum c.* >sized.mf; tar cf gz.ova gz.ovf z.*; tar cf gap.ova sized.ovf c.*[013] data.vmdk
		for f in sized unsized; do tar cf $f.ova $f.ovf c.* data.vmdk sized.mf; done
		mkdir bad; cp c.* *.ovf *.mf data.vmdk bad; cd bad; printf odd | dd of=c.000000002 conv=notrunc status=none
		tar cf ../bad.ova sized.ovf c.* data.vmdk sized.mf; truncate -s 9 c.000000002; tar cf ../short.ova unsized.ovf c.* data.vmdk`)
	everyWay(t, dir, "sized.ova", root, "")
	everyWay(t, dir, "unsized.ova", root, "")
	everyWay(t, dir, "gz.ova", root[:4096], "")
	everyWay(t, dir, "gap.ova", nil, "its chunk 000000002")
	everyWay(t, dir, "short.ova", nil, "its chunk 000000002 doesn't have")
	everyWay(t, dir, "bad.ova", nil, "c.000000002 doesn't match")
	fetch := func(name string) (io.ReadCloser, error) { return os.Open(filepath.Join(dir, name)) }
	for _, name := range []string{"sized.ovf", "unsized.ovf"} {
		if got, err := firstDisk(ReadMachine(bytes.NewReader(load(t, dir, name)), name, -1, fetch, nil)); err != nil || !bytes.Equal(got, root) {
			t.Errorf("%s, fetched: %d bytes, %v", name, len(got), err)
		}
	}
}

func TestCompressed(t *testing.T) {
	dir, root := twoDisks(t)
	write(t, dir, "raw.ovf", description("disk.raw"))
	imagetest.Run(t, dir, `qemu-img convert -t unsafe -O vdi disk.raw root.vdi; tar cf vm.ova vm.ovf data.vmdk root.vmdk
		tar cf last.ova data.vmdk root.vmdk vm.ovf; tar cf raw.ova raw.ovf disk.raw
		gzip -k disk.raw root.vmdk vm.ova raw.ova; xz -0k root.qcow2 vm.ova; zstd -q root.vdi last.ova; bzip2 -k disk.raw`)
	for _, name := range strings.Fields("root.vdi disk.raw.gz disk.raw.bz2 root.vmdk.gz root.qcow2.xz root.vdi.zst vm.ova.gz vm.ova.xz raw.ova.gz last.ova.zst") {
		everyWay(t, dir, name, root, "")
		if b := load(t, dir, name); strings.HasSuffix(name, ".gz") {
			b[len(b)-8]++ // its CRC, which comes after all of the disk
			write(t, dir, "bad", b)
			everyWay(t, dir, "bad", nil, "invalid checksum")
		}
	}
	if got, err := content(Open(filepath.Join(dir, "vm.ova.gz/data.vmdk"), nil)); err != nil || len(got) != 4096 {
		t.Errorf("the second disk: %d bytes, %v", len(got), err)
	}
	m, err := OpenMachine(filepath.Join(dir, "disk.raw.gz"), nil)
	if err != nil || m.Measure(1<<20, nil) != nil || m.Disks[0].Size != int64(len(root)) {
		t.Fatalf("the size of a compressed raw disk: %+v, %v", m, err)
	}
	m.Close()
}

// zstdOf compresses a file, and so many MiB behind it, each in a frame of its own.
func zstdOf(t *testing.T, file []byte, mib int) []byte {
	z, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	return append(z.EncodeAll(file, nil), bytes.Repeat(z.EncodeAll(bytes.Repeat([]byte{1}, 1<<20), nil), mib)...)
}

func TestUnpackingStopsAtTheDisksSize(t *testing.T) {
	dir, root := twoDisks(t)
	imagetest.Run(t, dir, "qemu-img create -q -f qcow2 large.qcow2 1T; tar cf vm.ova vm.ovf root.vmdk")
	for name, want := range map[string]error{
		"disk.raw": ErrTooLarge, "large.qcow2": ErrTooLarge, "root.qcow2": errBeyond, "root.vmdk": errBeyond, "vm.ova": errBeyond,
	} {
		write(t, dir, "bomb", zstdOf(t, load(t, dir, name), 10<<10))
		spool := Spool(func(_ string, to io.Writer, from io.Reader) error {
			_, err := io.CopyN(to, from, 2*slack)
			return err
		})
		im, err := Open(filepath.Join(dir, "bomb"), spool.Within(int64(len(root))))
		if err == nil {
			err = im.Measure(int64(len(root)), nil)
		}
		if _, err := content(im, err); !errors.Is(err, want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestSkippingHasALimit(t *testing.T) {
	files := map[string][]byte{
		"vm.ovf": description("root"), "root": imagetest.StreamVMDK(imagetest.Raw(4, 128<<10)),
		"two.ovf": bytes.ReplaceAll(description("root", "big"), []byte(`"512"`), []byte(`"2^40"`)),
	}
	dir := t.TempDir()
	for order, want := range map[string]string{
		"vm.ovf big":      errSkipped.Error(),
		"vm.ovf root big": errSkipped.Error(),
		"two.ovf big":     "unexpected EOF", // a disk of the VM may be that large
	} {
		var b bytes.Buffer
		w := tar.NewWriter(&b)
		for name := range strings.FieldsSeq(order) {
			size := cmp.Or(int64(len(files[name])), 1<<40) // big has only its first bytes
			if err := w.WriteHeader(&tar.Header{Name: name, Size: size}); err != nil {
				t.Fatal(err)
			}
			w.Write(files[name])
		}
		write(t, dir, "bomb", zstdOf(t, b.Bytes(), 1))
		_, err := content(Open(filepath.Join(dir, "bomb"), nil))
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v", order, err)
		}
	}
}

func TestMemoryDoesNotGrowWithContent(t *testing.T) {
	dir := imagetest.Make(t, nil, `qemu-img create -q -f qcow2 -o cluster_size=512,preallocation=metadata base.qcow2 48M
		qemu-img create -q -f qcow2 -b base.qcow2 -F qcow2 child.qcow2; qemu-img create -q -f vdi -o static=on a.vdi 48M`)
	write(t, dir, "a.zst", zstdOf(t, []byte{0xeb, 0}, 48))
	write(t, dir, "a.vmdk", imagetest.StreamVMDK(bytes.Repeat([]byte{1}, 48<<20)))
	imagetest.Run(t, dir, "zstd -q a.vmdk")
	live := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	for _, name := range []string{"child.qcow2", "a.vdi", "a.zst", "a.vmdk", "a.vmdk.zst"} {
		im, err := Open(filepath.Join(dir, name), nil)
		if err != nil {
			t.Fatal(err)
		}
		r := im.Reader()
		_, early := io.CopyN(io.Discard, r, 16<<20) // all buffers have their size by then
		before := live()
		_, late := io.CopyN(io.Discard, r, 31<<20)
		if grown := live() - before; grown > 1<<20 || early != nil || late != nil {
			t.Errorf("%s: %d bytes more (%v, %v)", name, grown, early, late)
		}
		im.Close()
	}
}

func TestRefusalsNameAWayOn(t *testing.T) {
	dir := t.TempDir()
	disk := imagetest.StreamVMDK(imagetest.Raw(4, 64<<10))
	write(t, dir, "cut.vmdk", disk[:len(disk)-1024])
	write(t, dir, "none.ovf", description())
	write(t, dir, "absent.ovf", description("absent.vmdk"))
	write(t, dir, "short.ovf", description(`cut.vmdk size="9999999"`))
	write(t, dir, "a.hds", append([]byte("WithoutFreeSpace"), make([]byte, 1008)...))
	write(t, dir, "umlaut.ovf", description("\u00fc.vmdk"))
	write(t, dir, "link.ovf", description("link"))
	imagetest.Run(t, dir, "tar cf other.tar a.hds; ln -s $PWD/a.hds link; xz -F lzma <a.hds >a.lzma")
	for name, want := range map[string]string{
		"cut.vmdk":   "without its footer",
		"none.ovf":   "duet vm create; " + diskBeside,
		"absent.ovf": "put it there",
		"short.ovf":  "correct its ovf:size",
		"umlaut.ovf": "a name in ASCII",
		"link.ovf":   "a symbolic link",
		"a.lzma":     "xz -dc",
		"a.hds":      "FILE is all its *.hds",
		"other.tar":  "tar xf FILE",
	} {
		_, err := firstDisk(OpenMachine(filepath.Join(dir, name), nil))
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
