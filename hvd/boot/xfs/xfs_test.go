package xfs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/boot/disktest"
	"github.com/duet-ft/duet/hvd/boot/lookup"
)

const uuid = "01234567-89ab-cdef-0123-456789abcdef"

// pattern fills n bytes that differ from block to block.
func pattern(n int) []byte {
	r := rand.New(rand.NewPCG(1, 0))
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}

// proto writes files in the language of mkfs.xfs -p. It has a directory for each form that directories have.
func proto(t testing.TB, large []byte) string {
	t.Helper()
	dir := t.TempDir()
	put := func(name string, b []byte) string {
		name = filepath.Join(dir, name)
		if err := os.WriteFile(name, b, 0o644); err != nil {
			t.Fatal(err)
		}
		return name
	}
	small := put("small", []byte("small\n"))
	var p strings.Builder
	fmt.Fprintf(&p, "unused\n0 0\nd--755 0 0\nboot d--755 0 0\nlarge ---644 0 0 %s\nsmall ---644 0 0 %s\nempty ---644 0 0 %s\n",
		put("large", large), small, put("empty", nil))
	p.WriteString("up l--777 0 0 ../boot/./small\nabs l--777 0 0 /lib/../../boot/small\nloop l--777 0 0 loop\ndangles l--777 0 0 nowhere\n$\n")
	p.WriteString("vmlinuz l--777 0 0 boot/large\nlib l--777 0 0 usr/lib\nusr d--755 0 0\nlib d--755 0 0\n$\n$\n")
	for name, n := range forms {
		fmt.Fprintf(&p, "%s d--755 0 0\n", name)
		for i := range n {
			fmt.Fprintf(&p, "name-%04d ---644 0 0 %s\n", i, small)
		}
		p.WriteString("$\n")
	}
	p.WriteString("$\n")
	return put("proto", []byte(p.String()))
}

// forms are directories and how many names they have. With blocks of 4 KiB each has another form.
var forms = map[string]int{"short": 3, "block": 40, "leaf": 300, "node": 600}

// mkfs makes a file system of some MiB, and returns the name of the file with it.
func mkfs(t testing.TB, proto string, mib int64, args ...string) string {
	t.Helper()
	program, err := exec.LookPath("mkfs.xfs")
	if err != nil {
		if program, err = exec.LookPath("/sbin/mkfs.xfs"); err != nil {
			t.Skip("xfsprogs isn't installed")
		}
	}
	img := filepath.Join(t.TempDir(), "img")
	if err := os.WriteFile(img, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(img, mib<<20); err != nil {
		t.Fatal(err)
	}
	args = append(args, "--unsupported", "-q", "-p", proto, img) // unsupported: so small
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		t.Fatalf("mkfs.xfs %v: %v\n%s", args, err, out)
	}
	return img
}

func opened(t testing.TB, img string) *FS {
	t.Helper()
	r, err := os.Open(img)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	size, err := r.Seek(0, io.SeekEnd)
	if err != nil {
		t.Fatal(err)
	}
	f, err := Open(r, size)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestReadsWhatMkfsWrote(t *testing.T) {
	large := pattern(3<<20 + 123)
	files := proto(t, large)
	for _, args := range []string{
		"-m uuid=" + uuid, "-b size=1024", "-b size=16384", "-b size=65536", "-n size=16384", "-s size=4096", "-i size=2048,nrext64=1",
		"-m rmapbt=1,reflink=1,bigtime=1", "-m reflink=0,finobt=0,bigtime=0 -i sparse=0", "-d su=64k,sw=2 -l su=64k",
		"-m crc=0", "-m crc=0 -n ftype=0", "-m crc=0 -b size=512", "-m crc=0 -l version=1",
	} {
		t.Run(args, func(t *testing.T) {
			// The log needs some 2,000 blocks with reverse mapping, the default since xfsprogs 6.5.
			mib := max(32, map[string]int64{"-b size=16384": 256, "-b size=65536": 512, "-d su=64k,sw=2 -l su=64k": 128}[args])
			f := opened(t, mkfs(t, files, mib, strings.Fields(args)...))
			if got := f.UUID(); strings.Contains(args, uuid) && got != uuid {
				t.Errorf("UUID %s", got)
			}
			if f.NeedsRecovery() {
				t.Error("a log that nobody has used isn't clean")
			}
			for name, want := range map[string][]byte{
				"/boot/large": large, "vmlinuz": large, "/boot/empty": {}, "/boot/up": []byte("small\n"), "/boot/abs": []byte("small\n"),
			} {
				got, err := f.ReadFile(name, 4<<20)
				if err != nil || !bytes.Equal(got, want) {
					t.Errorf("%s: %d bytes, want %d; %v", name, len(got), len(want), err)
				}
			}
			for n, want := range map[int64][]byte{0: {}, 5000: large[:5000], 4 << 20: large} {
				if got, err := f.ReadStart("vmlinuz", n); err != nil || !bytes.Equal(got, want) {
					t.Errorf("the first %d bytes are %d others (%v)", n, len(got), err)
				}
			}
			checkForms(t, f, "small\n")
			if target, err := f.Readlink("/boot/abs"); target != "/lib/../../boot/small" || err != nil {
				t.Errorf("link to %q, %v", target, err)
			}
		})
	}
}

// checkForms compares the directories of all forms with what was put there.
func checkForms(t *testing.T, f *FS, text string) {
	t.Helper()
	for dir, n := range forms {
		list, err := f.ReadDir(dir)
		found := map[string]bool{}
		for _, e := range list {
			found[e.Name] = true
		}
		if len(list) != n || len(found) != n || err != nil {
			t.Errorf("%s has %d names, want %d; %v", dir, len(list), n, err)
		}
		for _, i := range []int{0, n - 1} {
			name := fmt.Sprintf("name-%04d", i)
			if b, err := f.ReadFile(dir+"/"+name, 100); !found[name] || string(b) != text {
				t.Errorf("%s/%s: %q, %v", dir, name, b, err)
			}
		}
	}
}

func TestReadsWhatLinuxWrote(t *testing.T) {
	b := disktest.Unpack(t, "testdata/clean.img.zst")
	f, err := Open(bytes.NewReader(b), int64(len(b)))
	if err != nil {
		t.Fatal(err)
	}
	if f.UUID() != uuid || f.NeedsRecovery() {
		t.Errorf("UUID %s, needs recovery: %v", f.UUID(), f.NeedsRecovery())
	}
	checkForms(t, f, "some text")
	if i, err := f.file("fragments"); err != nil || i.format != formatTree || be.Uint16(i.data) < 2 {
		t.Errorf("fragments has no B+tree of several levels: %+v, %v", i, err)
	}
	var fragments []byte
	for i := range 1400 {
		fragments = append(fragments, bytes.Repeat([]byte{byte(i%251 + 1)}, 1024)...)
	}
	sparse, allocated := make([]byte, 300<<10+4), make([]byte, 64<<10)
	copy(sparse, "head")
	copy(sparse[300<<10:], "tail")
	copy(allocated, "head")
	for name, want := range map[string][]byte{
		"fragments": fragments, "shared": fragments, "sparse": sparse, "allocated": allocated, "long": []byte("some text"),
	} {
		if got, err := f.ReadFile(name, 2<<20); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: %d bytes, want %d; %v", name, len(got), len(want), err)
		}
	}
	if !f.Exists("middle/fragments") {
		t.Error("the middle link leads nowhere")
	}
	b = disktest.Unpack(t, "testdata/crashed.img.zst")
	if f, err = Open(bytes.NewReader(b), int64(len(b))); err != nil || !f.NeedsRecovery() {
		t.Errorf("a file system in use doesn't need recovery (%v)", err)
	}
}

// file opens a file in the root directory.
func (f *FS) file(name string) (*inode, error) {
	root, err := f.readInode(f.root)
	if err != nil {
		return nil, err
	}
	i, err := root.Child(name)
	if err != nil {
		return nil, err
	}
	return i.(*inode), nil
}

func TestPathsThatLeadNowhere(t *testing.T) {
	f := opened(t, mkfs(t, proto(t, pattern(3<<20)), 32))
	for _, name := range []string{"/nothing", "/boot/loop", "/boot/dangles", "/boot/small/x", "/boot", strings.Repeat("/boot/..", 200) + "/boot/small"} {
		if _, err := f.ReadFile(name, 1<<20); !errors.Is(err, lookup.ErrNotExist) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := f.ReadFile("/boot/large", 3<<20-1); !errors.Is(err, lookup.ErrTooLarge) {
		t.Errorf("a file above the limit: %v", err)
	}
	if f.Exists("/boot/dangles") || !f.Exists("/lib") {
		t.Error("Exists doesn't follow links")
	}
	if _, err := f.Readlink("/boot/small"); !errors.Is(err, lookup.ErrNotExist) {
		t.Errorf("a file read as a link: %v", err)
	}
}

func TestDamageIsFound(t *testing.T) {
	if _, err := Open(bytes.NewReader(make([]byte, 1<<20)), 1<<20); !errors.Is(err, lookup.ErrNone) {
		t.Errorf("zeros: %v", err)
	}
	b := disktest.Unpack(t, "testdata/clean.img.zst")
	if _, err := Open(bytes.NewReader(b), int64(len(b))/2); !errors.Is(err, ErrDamaged) {
		t.Errorf("a disk cut in half: %v", err)
	}
	f, err := Open(bytes.NewReader(b), int64(len(b)))
	if err != nil {
		t.Fatal(err)
	}
	// One wrong bit in anything but contents is found.
	for _, c := range []struct{ what, magic, path string }{
		{"the superblock", magic, ""},
		{"a directory of one block", "XDB3", "block"},
		{"a directory of several", "XDD3", "leaf"},
		{"a B+tree", "BMA3", "fragments"},
		{"a link", "XSLM", "long"},
	} {
		for from := 0; ; {
			at := bytes.Index(b[from:], []byte(c.magic))
			if at < 0 {
				t.Errorf("%s: the damage isn't found", c.what)
				break
			}
			from += at + 1
			if (from-1)%1024 != 0 {
				continue
			}
			b[from+100] ^= 1
			broken, err := Open(bytes.NewReader(b), int64(len(b)))
			if err == nil {
				if _, err = broken.ReadFile(c.path, 2<<20); errors.Is(err, lookup.ErrNotExist) {
					_, err = broken.ReadDir(c.path)
				}
			}
			b[from+100] ^= 1
			if errors.Is(err, ErrDamaged) {
				break
			}
		}
	}
	at, err := f.place(f.root>>f.inodeBits, 1)
	if err != nil {
		t.Fatal(err)
	}
	b[at+200]++
	if _, err := f.ReadDir("/"); !errors.Is(err, ErrDamaged) {
		t.Errorf("a wrong byte in an inode: %v", err)
	}
	b[at+200]--
	be.PutUint32(b[216:], be.Uint32(b[216:])|1<<20)
	le := crc(b[:512], 224)
	copy(b[224:], []byte{byte(le), byte(le >> 8), byte(le >> 16), byte(le >> 24)})
	if _, err := Open(bytes.NewReader(b), int64(len(b))); !errors.Is(err, ErrUnsupported) {
		t.Errorf("a feature of the future: %v", err)
	}
}
