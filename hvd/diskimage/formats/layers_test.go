package formats

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
	"github.com/duet-ft/duet/hvd/diskimage/ova"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
	"github.com/duet-ft/duet/image/tier"
)

// traffic counts the requests for far files, their bytes, and the files' sizes.
type traffic struct{ requests, fetched, stored atomic.Int64 }

func (c *traffic) String() string {
	return fmt.Sprintf("files of %d KiB took %d requests for %d KiB", c.stored.Load()>>10, c.requests.Load(), c.fetched.Load()>>10)
}

// openAmong opens and checks a disk whose files are far.
func openAmong(t *testing.T, in *folder, name string, c *traffic) *Image {
	t.Helper()
	far, near, files := &Far{Ahead: true}, in.open, map[string]pieces.File{}
	im, keeper := &Image{}, &Image{}
	t.Cleanup(func() { far.Wait(); keeper.Close() })
	in.open = func(name string, _ *Image) (pieces.File, error) {
		if files[name] != nil {
			return files[name], nil
		}
		f, err := near(name, keeper)
		if err != nil {
			return nil, err
		}
		c.stored.Add(f.Size())
		files[name] = far.File(f.Size(), func(at int64, n int) ([]byte, error) {
			c.requests.Add(1)
			c.fetched.Add(int64(n))
			b := make([]byte, n)
			_, err := f.ReadAt(b, at)
			return b, err
		})
		return files[name], nil
	}
	file, err := in.open(name, im)
	if err == nil {
		err = in.openDisk(im, ova.File{File: file, Name: name})
	}
	if err == nil {
		err = im.Check()
	}
	if err != nil {
		t.Fatal(err)
	}
	return im
}

func openFar(t *testing.T, dir, name string, c *traffic) *Image {
	t.Helper()
	return openAmong(t, directory(dir, nil), name, c)
}

// onto applies changes to a disk, and fails if they overlap or break diskimage.Put's promises.
func onto(t *testing.T, disk []byte, changes func(diskimage.Put) error) (changed int64) {
	t.Helper()
	seen := make([]bool, len(disk)/sector)
	err := changes(func(at, n int64, data []byte) error {
		if at%sector != 0 || n%sector != 0 || n <= 0 || n > maxRun || data != nil && int64(len(data)) != n {
			return fmt.Errorf("%d of %d bytes at byte %d", len(data), n, at)
		}
		for i := at / sector; i < (at+n)/sector; i++ {
			if seen[i] {
				return fmt.Errorf("sector %d comes twice", i)
			}
			seen[i] = true
		}
		clear(disk[at : at+n])
		copy(disk[at:], data)
		changed += n
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return changed
}

// imported returns what an import writes.
func imported(t *testing.T, im *Image) []byte {
	t.Helper()
	l := im.Layered()
	if l == nil {
		l = diskimage.AsLayered(im.Reader())
	}
	got := make([]byte, im.Size+1)
	if n, err := io.ReadFull(l.Base, got); int64(n) != im.Size {
		t.Fatalf("the base has %d of %d bytes: %v", n, im.Size, err)
	}
	got = got[:im.Size]
	head := bytes.Clone(got[:min(len(got), diskimage.HeaderSpan)])
	if n := onto(t, got, l.Changes); n > l.ChangeBytes || !bytes.HasPrefix(got, head) {
		t.Errorf("%d bytes have changed, of at most %d, or the base begins unlike the disk", n, l.ChangeBytes)
	}
	return got
}

// arrives compares both ways to read a far image out of order with its disk.
func arrives(t *testing.T, im *Image, want []byte) {
	t.Helper()
	if !bytes.Equal(imported(t, im), want) {
		t.Error("the base and its changes aren't the disk")
	}
	if got := make([]byte, im.Size); im.Layered() != nil {
		onto(t, got, im.Unordered)
		if !bytes.Equal(got, want) {
			t.Error("the unordered pieces aren't the disk")
		}
	}
}

// scribble returns a command that writes and zeroes random ranges of a file's disk.
func scribble(r *rand.Rand, file string, size, writes int) string {
	line := "qemu-io -t unsafe"
	for range writes {
		n := sector << r.IntN(10)
		how := fmt.Sprint("-P ", r.IntN(256))
		if r.IntN(5) == 0 {
			how = []string{"-z", "-z -u"}[r.IntN(2)]
		}
		line += fmt.Sprintf(" -c 'write -q %s %d %d'", how, r.IntN(size-n)&^(min(n, 64<<10)-1), n)
	}
	return line + " " + file + "\n"
}

func qcow2Chain(r *rand.Rand, _ string, size, snapshots int) (script string) {
	options := func() string {
		return "-o " + []string{"cluster_size=512", "cluster_size=4k", "cluster_size=64k", "extended_l2=on", "cluster_size=1M", "compression_type=zstd"}[r.IntN(6)]
	}
	script = "qemu-img convert -t unsafe -O qcow2 " + options() + []string{"", " -c"}[r.IntN(2)] + " disk.raw 0\n" + scribble(r, "0", size, r.IntN(30))
	for i := 1; i <= snapshots; i++ {
		size += sector * (r.IntN(2000) - 1000) * r.IntN(2)
		script += fmt.Sprintf("qemu-img create -q -f qcow2 %s -b %d -F qcow2 %d %d\n", options(), i-1, i, size) + scribble(r, fmt.Sprint(i), size, 30)
		if r.IntN(3) == 0 {
			script += fmt.Sprintf("qemu-img convert -t unsafe -c -O qcow2 %s -B %d -F qcow2 %d packed; mv packed %[3]d\n", options(), i-1, i)
		}
	}
	return script
}

func hostedChain(r *rand.Rand, _ string, size, snapshots int) (script string) {
	script = "qemu-img convert -t unsafe -O vmdk -o subformat=" + []string{"monolithicFlat", "monolithicSparse", "streamOptimized"}[r.IntN(3)] + " disk.raw 0\n"
	for i := 1; i <= max(snapshots, 1); i++ {
		option := []string{"zeroed_grain=on", "subformat=twoGbMaxExtentSparse"}[r.IntN(2)]
		script += fmt.Sprintf("qemu-img create -q -f vmdk -o %s -b %d -F vmdk %d\n", option, i-1, i) + scribble(r, fmt.Sprint(i), size, 30)
	}
	return script
}

func flatDescriptor(size int) []byte {
	return fmt.Appendf(nil, "# Disk DescriptorFile\nversion=1\nCID=00000001\nparentCID=ffffffff\ncreateType=\"vmfs\"\nRW %d VMFS \"disk.raw\"\n", size/sector)
}

func esxiChain(t *testing.T) func(r *rand.Rand, dir string, size, snapshots int) string {
	return func(r *rand.Rand, dir string, size, snapshots int) string {
		write(t, dir, "0", flatDescriptor(size))
		for i := 1; i <= snapshots; i++ {
			kind := []string{imagetest.SESparse, imagetest.VMFSSparse}[r.IntN(2)]
			s := imagetest.NewSnapshot(kind, size)
			for range r.IntN(300) {
				n := s.Grain() * (1 + r.IntN(20))
				at := r.IntN(size-n) / s.Grain() * s.Grain()
				if kind == imagetest.SESparse && r.IntN(4) == 0 {
					s.Clear(at, r.IntN(2) == 0)
				} else {
					s.Write(at, imagetest.Raw(r.Uint64(), n))
				}
			}
			write(t, dir, fmt.Sprint(i, "-delta"), s.File)
			write(t, dir, fmt.Sprint(i), s.Descriptor(fmt.Sprint(i, "-delta"), fmt.Sprint(i-1)))
		}
		return ""
	}
}

// Each chain is read twice: with limits that never matter here, and with ones that take many passes
// and regions.
func TestFarChainsArriveAsQEMUMergesThem(t *testing.T) {
	first, chains := rand.Uint64N(1<<32), 9
	if n, _ := fmt.Sscan(os.Getenv("SEED"), &first); n > 0 {
		chains = 150
	}
	for seed := first; seed < first+uint64(chains); seed++ {
		t.Run(fmt.Sprint("SEED=", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 3))
			size, snapshots := 4096*(600+r.IntN(500)), 1+r.IntN(3)
			dir := imagetest.Make(t, imagetest.Raw(seed, size), "qemu-io --version")
			script := []func(*rand.Rand, string, int, int) string{qcow2Chain, hostedChain, esxiChain(t)}[seed%3](r, dir, size, snapshots)
			top := fmt.Sprint(snapshots)
			imagetest.Run(t, dir, script+"qemu-img convert -t unsafe "+top+" want")
			im, want := openFar(t, dir, top, new(traffic)), load(t, dir, "want")
			if im.Layered() == nil {
				t.Fatal("it is read in order")
			}
			arrives(t, im, want)
			im.stack.limits = limits{runs: 2 + r.IntN(60), units: max(1, im.Size/im.stack.unit/int64(1+r.IntN(5)))}
			arrives(t, im, want)
		})
	}
}

// scatteredVHD gives a differencing VHD random bitmaps.
func scatteredVHD(b []byte, r *rand.Rand) []byte {
	be := binary.BigEndian
	table := b[be.Uint64(b[512+16:]):]
	for i := range be.Uint32(b[512+28:]) {
		for j := 0; j < 512 && be.Uint32(table[4*i:]) != 1<<32-1; j += 2 {
			be.PutUint16(b[512*int(be.Uint32(table[4*i:]))+j:], []uint16{0, 0, 0xffff, 0x0ff0}[r.IntN(4)])
		}
	}
	return b
}

func TestFarDisksCostTheSizeOfTheirFiles(t *testing.T) {
	tier.In(t, "slow")
	const size = 64 << 20
	r := rand.New(rand.NewPCG(1, 2))
	pages := func(file string, n int) string {
		var commands []string
		for _, page := range r.Perm(size / 8192)[:n] {
			commands = append(commands, fmt.Sprintf("write -q -P %d %d 8k", 1+r.IntN(255), page*8192))
		}
		return "echo '" + strings.Join(commands, "\n") + "' | qemu-io -t unsafe " + file + " >/dev/null\n"
	}
	esxi := func(kind string) func(string) {
		return func(dir string) {
			s := imagetest.NewSnapshot(kind, size)
			s.Scatter(make([]byte, size), 2000, r)
			write(t, dir, "0", flatDescriptor(size))
			write(t, dir, "delta", s.File)
			write(t, dir, "1", s.Descriptor("delta", "0"))
		}
	}
	for name, c := range map[string]struct {
		script string
		then   func(dir string)
	}{
		"SEsparse":      {then: esxi(imagetest.SESparse)},
		"vmfsSparse":    {then: esxi(imagetest.VMFSSparse)},
		"hosted sparse": {script: "qemu-img convert -t unsafe -O vmdk disk.raw 0; rm disk.raw; qemu-img create -q -f vmdk -b 0 -F vmdk 1\n" + pages("1", 600)},
		"qcow2":         {script: "qemu-img create -q -f qcow2 -o cluster_size=512 -b disk.raw -F raw 1\n" + pages("1", 2000)},
		"qcow2 alone":   {script: "rm disk.raw; qemu-img create -q -f qcow2 1 64M\n" + pages("1", 2000)},
		"VHD": {
			"qemu-img convert -t unsafe -O vpc -o force_size disk.raw 0; rm disk.raw; qemu-img create -q -f vpc -o force_size 1 64M\n" + pages("1", 200),
			func(dir string) {
				write(t, dir, "1", scatteredVHD(differencingVHD(load(t, dir, "1"), load(t, dir, "0")), r))
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := imagetest.Make(t, bytes.Repeat([]byte{0xeb}, size), "qemu-io --version\n"+c.script)
			if c.then != nil {
				c.then(dir)
			}
			var cost traffic
			got := imported(t, openFar(t, dir, "1", &cost))
			if want, err := content(Open(filepath.Join(dir, "1"), nil)); err != nil || !bytes.Equal(got, want) {
				t.Errorf("it isn't the disk: %v", err)
			}
			t.Log(&cost)
			if stored := cost.stored.Load(); cost.requests.Load() > 2*stored>>20 || cost.fetched.Load() > stored*3/2 {
				t.Error("want at most two requests per MiB, and half as many bytes again as the files have")
			}
		})
	}
}

// hollow is a file of which only the beginning is stored.
type hollow struct {
	head []byte
	size int64
}

func (h *hollow) Size() int64 { return h.size }

func (h *hollow) ReadAt(p []byte, off int64) (int, error) {
	clear(p[copy(p, h.head[min(off, int64(len(h.head))):]):])
	return len(p), nil
}

// The reference VM's disk of 500 GiB has an SEsparse snapshot with 7 million pages of 8 KiB.
func TestLargeSnapshotAtSize(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 1, Minutes: 1})
	const size, pages = 500 << 30, 7_000_000
	s, r := imagetest.NewSnapshot(imagetest.SESparse, size), rand.New(rand.NewPCG(1, 2))
	for range pages {
		at := r.IntN(size/8192) * 8192
		s.Allocate(at)
		s.Allocate(at + 4096)
	}
	files := map[string]pieces.File{
		"0": imagetest.Bytes(flatDescriptor(size)), "disk.raw": &hollow{size: size},
		"1": imagetest.Bytes(s.Descriptor("delta", "0")), "delta": &hollow{s.File, int64(len(s.File)) + pages*8192},
	}
	live := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	var cost traffic
	before, most, puts := live(), int64(0), 0
	im := openAmong(t, &folder{open: func(name string, _ *Image) (pieces.File, error) { return files[name], nil }}, "1", &cost)
	err := im.Layered().Changes(func(int64, int64, []byte) error {
		if puts++; puts%500_000 == 0 {
			most = max(most, live()-before)
		}
		return nil
	})
	stored := files["delta"].Size()
	t.Logf("a snapshot of %d MiB: %d requests for %.3f of that, %d runs, %d MiB of memory",
		stored>>20, cost.requests.Load(), float64(cost.fetched.Load())/float64(stored), puts, most>>20)
	if err != nil || cost.requests.Load() > stored>>20 || cost.fetched.Load() > stored*11/10 || most > 256<<20 {
		t.Errorf("want a request per MiB, a tenth more bytes and 256 MiB at most: %v", err)
	}
}
