package bochs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/duet-ft/duet/image/child"
	"github.com/duet-ft/duet/image/guest"
	"github.com/duet-ft/duet/image/inputs"
)

// The files in a machine's directory.
const (
	configFile = "bochsrc"
	logFile    = "bochs.log"
	cdFile     = "boot.iso"
)

// Files is the directory that has Bochs, its firmware and ISOLINUX, with the libraries that they need.
type Files string

// Fetch returns them from the cache, or downloads them; the error is [guest.ErrUnavailable] where that can't be done.
//
// They are Debian 13's on any computer. Debian 12 has Bochs 2.7, which leaves a single step pending when the instruction
// makes an exit: a guest then gets a debug trap that is its host's (cured by Bochs' commits 60cc8020e and fde226f31).
func Fetch(ctx context.Context, log func(line string)) (Files, error) {
	dir, err := guest.Variant{
		Name: "bochs", Suite: "trixie", Packages: []string{"bochs", "bochs-sdl", "bochsbios", "vgabios", "isolinux", "syslinux-common"},
	}.Extract(ctx, log)
	return Files(dir), err
}

func (f Files) path(name string) string { return filepath.Join(string(f), name) }

// command starts Bochs in a machine's directory, by the dynamic loader of its own release.
func (f Files) command(ctx context.Context, dir string) *exec.Cmd {
	lib := f.path("usr/lib/x86_64-linux-gnu")
	cmd := child.Command(ctx, filepath.Join(lib, "ld-linux-x86-64.so.2"), "--library-path", lib+":"+filepath.Join(lib, "pulseaudio"),
		f.path("usr/bin/bochs-bin"), "-q", "-f", configFile)
	cmd.Dir = dir
	cmd.Env = []string{"SDL_VIDEODRIVER=dummy", "TMPDIR=" + dir, "LTDL_LIBRARY_PATH=" + filepath.Join(lib, "bochs/plugins"), "BXSHARE=" + f.path("usr/share/bochs")}
	return cmd
}

// prepare writes what Bochs reads into the machine's directory.
func prepare(ctx context.Context, cfg Config) error {
	if len(cfg.Disks) > len(diskSlots) {
		return fmt.Errorf("%d disks for a machine in Bochs, which takes %d", len(cfg.Disks), len(diskSlots))
	}
	for i, disk := range cfg.Disks { // Bochs writes beside a disk's name, and takes no comma in it
		path, err := filepath.Abs(disk)
		if err == nil {
			err = os.Symlink(path, filepath.Join(cfg.Dir, diskFile(i)))
		}
		if err != nil {
			return err
		}
	}
	return errors.Join(os.WriteFile(filepath.Join(cfg.Dir, configFile), []byte(configuration(cfg)), 0o644), makeCD(ctx, cfg))
}

var diskSlots = []string{"ata0-master", "ata0-slave", "ata1-slave"}

func diskFile(i int) string { return fmt.Sprintf("disk%d.img", i) }

const (
	// mostHostMiB is the most memory that Bochs keeps in its own; it swaps the rest to a file.
	mostHostMiB = 2048
	// perSecond is how many instructions make a second for the devices. The BIOS waits by them, in a loop.
	perSecond = 100_000_000
	// pacedPerSecond is that for a machine on a network, whose devices' seconds are real ones. A slow computer just keeps up with it.
	pacedPerSecond = 15_000_000
	// linuxKHz and pacedKHz are how fast Linux is told that the time-stamp counter is, which counts instructions.
	linuxKHz, pacedKHz = 300_000, 100_000
)

// faulty are the features that Bochs 3.0 gets wrong, and that no guest of Duet's has. With CET, it stops when a guest writes to a read-only page while
// CR0.WP is clear, as the firmware does (cpu/paging.cc). The compacted form of XRSTOR leaves MXCSR as it was where it has to reset it, so the host's
// reaches the guest (cpu/xsave.cc).
const faulty = "cet,xsavec,xsaves"

// configuration is the text of configFile.
func configuration(cfg Config) string {
	ips, sync := perSecond, "none"
	if cfg.NIC != nil {
		ips, sync = pacedPerSecond, "slowdown"
	}
	lines := []string{
		fmt.Sprintf("cpu: model=%s, count=%d, ips=%d, reset_on_triple_fault=0, ignore_bad_msrs=1", cmp.Or(cfg.Processor, Intel), max(1, cfg.Processors), ips),
		"cpu: exclude_features=" + strconv.Quote(faulty),
		fmt.Sprintf("memory: guest=%d, host=%d", cfg.MemoryMiB, min(cfg.MemoryMiB, mostHostMiB)),
		"romimage: file=$BXSHARE/BIOS-bochs-latest, options=fastboot",
		"vgaromimage: file=" + cfg.Files.path("usr/share/vgabios/vgabios.bin"),
		"display_library: sdl2", // with SDL's driver for no display; rfb would listen on all addresses
		"vga: extension=none, update_freq=1, realtime=0",
		"sound: driver=dummy", "speaker: enabled=0",
		"com1: enabled=1, mode=file, dev=/dev/fd/3",
		"clock: time0=utc, sync=" + sync,
		"ata1: enabled=1, ioaddr1=0x170, ioaddr2=0x370, irq=15",
		"ata1-master: type=cdrom, status=inserted, path=" + cdFile,
		"boot: cdrom",
		"log: " + logFile, "panic: action=fatal", "error: action=ignore", "info: action=ignore",
	}
	if cfg.NIC != nil {
		lines = append(lines, fmt.Sprintf("e1000: enabled=1, mac=%s, ethmod=vde, ethdev=%s", cfg.NIC.MAC, vdeFile))
	}
	for i := range cfg.Disks {
		lines = append(lines, fmt.Sprintf("%s: type=disk, mode=volatile, path=%s", diskSlots[i], diskFile(i)))
	}
	return strings.Join(lines, "\n") + "\n"
}

// makeCD writes cdFile.
func makeCD(ctx context.Context, cfg Config) error {
	menu, loader := filepath.Join(cfg.Dir, "isolinux.cfg"), filepath.Join(cfg.Dir, "isolinux.bin")
	b, err := os.ReadFile(cfg.Files.path("usr/lib/ISOLINUX/isolinux.bin")) // xorriso changes its copy
	if err != nil {
		return err
	}
	inputs.Note(cfg.Kernel)
	cmdline, files := cfg.Cmdline, []string{"vmlinuz=" + cfg.Kernel}
	if cfg.Initrd != "" {
		cmdline, files = "initrd=/initrd "+cmdline, append(files, "initrd="+cfg.Initrd)
	}
	kHz := linuxKHz
	if cfg.NIC != nil {
		kHz = pacedKHz
	}
	cmdline += fmt.Sprintf(" tsc_early_khz=%d tsc=reliable", kHz) // reliable: not to be compared with the devices' clocks
	// Bochs 3.0 refuses a posted-interrupt descriptor unless it begins a page. Intel asks for 64 bytes.
	cmdline += " kvm_intel.enable_apicv=0"
	text := "default host\nlabel host\n  kernel /vmlinuz\n  append " + cmdline + "\n"
	if err := errors.Join(os.WriteFile(menu, []byte(text), 0o644), os.WriteFile(loader, b, 0o644)); err != nil {
		return err
	}
	var said strings.Builder
	cmd := child.Command(ctx, "xorriso", "-as", "mkisofs", "-quiet", "-o", filepath.Join(cfg.Dir, cdFile),
		"-b", "isolinux.bin", "-no-emul-boot", "-boot-load-size", "4", "-boot-info-table", "-graft-points",
		"isolinux.bin="+loader, "ldlinux.c32="+cfg.Files.path("usr/lib/syslinux/modules/bios/ldlinux.c32"),
		"isolinux.cfg="+menu)
	cmd.Args = append(cmd.Args, files...)
	cmd.Stderr = &said
	if err := child.Run(ctx, cmd); err != nil {
		return fmt.Errorf("make the CD that Bochs boots: %w: %s", err, strings.TrimSpace(said.String()))
	}
	return nil
}
