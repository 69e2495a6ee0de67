package pairlab

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/hostkey"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/target"
)

// withVolume makes a pair without hosts: a volume with a small guest's disk, and its target.
func withVolume(t *testing.T) *Pair {
	t.Helper()
	dir := t.TempDir()
	image := filepath.Join(dir, "guest.img")
	out, err := exec.Command("mke2fs", "-q", "-t", "ext4", "-d", t.TempDir(), image, "16M").CombinedOutput()
	if errors.Is(err, exec.ErrNotFound) {
		t.Skip("mke2fs is missing: install the package e2fsprogs")
	}
	if err != nil {
		t.Fatalf("mke2fs: %v: %s", err, out)
	}
	p := newPair(Config{Dir: dir})
	p.volume, p.keys = filepath.Join(dir, "volume.img"), makeKeys()
	if _, err := makeVolume(t.Context(), p.volume, image, p.cfg); err != nil {
		t.Fatal(err)
	}
	p.Target, err = p.startTarget(t.Context(), image)
	if errors.Is(err, target.ErrMissing) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Target.Stop)
	return p
}

// definition is the guest's definition as it is on the volume.
func definition(t *testing.T, p *Pair) (d volume.Definition) {
	t.Helper()
	err := p.OnVolume(t.Context(), func(v *volume.Volume) (err error) {
		d, err = v.Definition(t.Context(), Guest)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestFreeRoom(t *testing.T) {
	dir := t.TempDir()
	image, path := filepath.Join(dir, "guest.img"), filepath.Join(dir, "volume.img")
	if err := os.WriteFile(image, make([]byte, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := makeVolume(t.Context(), path, image, Config{FreeMiB: 4 << 10}); err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	blocks, err := volume.NewFile(f, blockSize)
	if err != nil {
		t.Fatal(err)
	}
	v, err := volume.Open(t.Context(), blocks)
	if err != nil {
		t.Fatal(err)
	}
	var stat syscall.Stat_t
	if err := syscall.Stat(path, &stat); err != nil || stat.Blocks*512 > metadataMiB<<20 {
		t.Errorf("the volume's file takes %d bytes (%v)", stat.Blocks*512, err)
	}
	own := defineGuest(guestAt(1), 4<<30, Config{})
	own.Disks[0].State = volume.DiskPartial // or it would be filled with zeros
	if _, err := define.Create(t.Context(), v, own); err != nil {
		t.Error(err)
	}
}

func TestVolume(t *testing.T) {
	p := withVolume(t)
	d := definition(t, p)
	if d.MAC != lab.MAC(GuestNumber) || d.MemoryMiB != GuestMemoryMiB || d.Output != volume.OutputVerified {
		t.Errorf("the guest's definition: %+v", d)
	}
	if err := p.SetOutput(t.Context(), volume.OutputReceived); err != nil {
		t.Fatal(err)
	}
	if d := definition(t, p); d.Output != volume.OutputReceived {
		t.Errorf("output is %q", d.Output)
	}
	if err := p.Fsck(t.Context()); err != nil {
		t.Errorf("a fresh file system: %v", err)
	}
}

func TestFsckFindsDamage(t *testing.T) {
	p := withVolume(t)
	if err := p.Fsck(t.Context()); err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(p.volume, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	blocks, err := volume.NewFile(f, blockSize)
	if err != nil {
		t.Fatal(err)
	}
	v, err := volume.Open(t.Context(), blocks)
	if err != nil {
		t.Fatal(err)
	}
	e, err := v.Disk(t.Context(), Guest, guestDisk)
	if err != nil {
		t.Fatal(err)
	}
	// The free blocks and inodes of the superblock (ext4's layout: offsets 0x0c and 0x10 of it).
	if _, err := f.WriteAt([]byte{1, 2, 3, 4, 5, 6, 7, 8}, int64(e.FirstLBA)*blockSize+1024+0x0c); err != nil {
		t.Fatal(err)
	}
	err = p.Fsck(t.Context())
	if err == nil || !strings.Contains(err.Error(), "isn't clean") {
		t.Errorf("damage wasn't found: %v", err)
	}
	if _, err := os.Stat(filepath.Join(p.cfg.Dir, "guest-partition.img")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the copy stays: %v", err)
	}
}

func TestPerm(t *testing.T) {
	p := withVolume(t)
	for _, name := range Names {
		files, err := p.perm(name)
		if err != nil {
			t.Fatal(err)
		}
		cfg, err := hostcfg.Parse(files["duet/host.json"])
		if err != nil {
			t.Fatal(err)
		}
		key, err := hostkey.Parse(files["duet/host.key"])
		if err != nil {
			t.Fatal(err)
		}
		peer, err := p.perm(p.Peer(name))
		if err != nil {
			t.Fatal(err)
		}
		other, err := hostcfg.Parse(peer["duet/host.json"])
		if err != nil {
			t.Fatal(err)
		}
		pinned, err := other.Peer.PublicKey()
		if err != nil || !pinned.Equal(key.Public()) || other.Peer.Name != cfg.Name {
			t.Errorf("%s pins %s's key as %x (%v)", other.Name, name, pinned, err)
		}
		if cfg.Token != p.Token() || !strings.HasPrefix(cfg.Volume.Portal, lab.TargetIP+":") {
			t.Errorf("host.json of %s: %+v", name, cfg)
		}
	}
}

func TestWaitSaysWhatFor(t *testing.T) {
	p := newPair(Config{})
	ctx, cancel := context.WithCancelCause(t.Context())
	err := p.wait(ctx, "the moon", func(context.Context) (bool, string) {
		cancel(errors.New("it is day"))
		return false, "still behind clouds"
	})
	if err == nil || !strings.HasPrefix(err.Error(), "waited 0.0 s for the moon: still behind clouds (it is day)") {
		t.Errorf("got %v", err)
	}
}

func TestLastLine(t *testing.T) {
	for _, c := range []struct{ log, console, want string }{
		{"one\ntwo\n", "x", "two"},
		{"\n", "booting\r\n", "booting"},
		{"", "", "nothing yet"},
		{strings.Repeat("é", 100), "", strings.Repeat("é", lineWidth/2)},
	} {
		if got := lastLine(c.log, c.console); got != c.want {
			t.Errorf("%q, %q: %q", c.log, c.console, got)
		}
	}
}
