package localdisk

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/api"
)

// Unreadable is api.LocalDisk.Holds for a disk that fails or doesn't answer.
const Unreadable = "data that can't be read"

// Host is this computer's writable whole disks.
type Host struct {
	root string // in tests: the directory with sys, proc and dev
}

// List implements [Disks]. It waits at most two seconds for a disk that hangs, and only once.
func (h Host) List() ([]api.LocalDisk, error) {
	list, err := h.scan()
	probed, checked := make([]*probe, len(list)), make([]*checkup, len(list))
	for i, d := range list {
		probed[i], checked[i] = h.probe(d), h.checkup(d)
	}
	for i, p := range probed {
		d := &list[i]
		d.Holds, d.Health = Unreadable, checked[i].health()
		d.Bytes = max(d.Bytes, sizeOf(h.dirOf(*d))) // The checkup may have found it enlarged.
		if p.wait() {
			d.Serial, d.Holds, d.Mirror = p.serial, p.holds, p.label
		}
	}
	return list, err
}

// dirOf returns a disk's directory in sysfs.
func (h Host) dirOf(d api.LocalDisk) string {
	return h.root + "/sys/block/" + strings.ReplaceAll(strings.TrimPrefix(d.Device, h.root+"/dev/"), "/", "!")
}

func sizeOf(dir string) int64 {
	sectors, _ := strconv.ParseInt(read(dir, "size"), 10, 64) // always of 512 bytes
	return sectors * 512
}

// Open implements [Disks]. O_EXCL also fails if a partition is mounted or used for swap.
func (h Host) Open(device string) (Disk, error) {
	d, err := open(h.scan, device, unix.O_DIRECT|unix.O_EXCL)
	if err != nil {
		return nil, err
	}
	return d, nil
}

// scan lists the disks without sending them a command.
func (h Host) scan() (list []api.LocalDisk, err error) {
	mounts, err := os.ReadFile(h.root + "/proc/self/mountinfo")
	if err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(h.root + "/sys/block")
	for _, e := range entries {
		dir := h.root + "/sys/block/" + e.Name()
		size := sizeOf(dir)
		blockSize, _ := strconv.Atoi(read(dir, "queue/logical_block_size"))
		// Only hardware has "device". The loop device of a network boot doesn't.
		if _, err := os.Stat(dir + "/device"); err != nil || size == 0 || blockSize == 0 ||
			strings.HasPrefix(e.Name(), "sr") || read(dir, "ro") == "1" || read(dir, "hidden") == "1" {
			continue
		}
		model := strings.Fields(read(dir, "device/vendor") + " " + read(dir, "device/model"))
		model = slices.DeleteFunc(model, func(s string) bool { return strings.HasPrefix(s, "0x") })
		list = append(list, api.LocalDisk{
			Device: h.root + "/dev/" + strings.ReplaceAll(e.Name(), "!", "/"), Model: strings.Join(model, " "),
			Bytes: size, BlockSize: blockSize, Boot: mounted(dir, string(mounts)),
		})
	}
	return list, err
}

// mounted says whether a disk, a partition of it or a device on top of them is mounted. The root
// file system is found by its number, as its source is "/dev/root"; Btrfs only by its source.
func mounted(dir, mountinfo string) bool {
	number := read(dir, "dev")
	for line := range strings.Lines(mountinfo) {
		f := strings.Fields(line)
		if len(f) > 2 && f[2] == number || slices.Contains(f, "/dev/"+filepath.Base(dir)) {
			return true
		}
	}
	above, _ := filepath.Glob(dir + "/holders/*")
	partitions, _ := filepath.Glob(dir + "/" + filepath.Base(dir) + "*")
	return slices.ContainsFunc(append(above, partitions...), func(d string) bool { return mounted(d, mountinfo) })
}

// read returns the printable text of a file in sysfs, or "".
func read(dir, name string) string {
	b, _ := os.ReadFile(filepath.Join(dir, name))
	if name == "device/vpd_pg80" { // a SCSI page, with a header
		b = b[min(4, len(b)):]
	}
	return strings.TrimSpace(string(slices.DeleteFunc(b, func(c byte) bool { return c < ' ' || c > '~' })))
}

// task is a question to a disk, which may hang.
type task struct {
	at   time.Time
	done chan struct{}
}

func start(ask func()) task {
	t := task{time.Now(), make(chan struct{})}
	go func() {
		defer close(t.done)
		ask()
	}()
	return t
}

func (t task) finished() bool {
	select {
	case <-t.done:
		return true
	default:
		return false
	}
}

// wait reports whether the task has finished, at most two seconds after its start.
func (t task) wait() bool {
	select {
	case <-t.done:
	case <-time.After(time.Until(t.at.Add(2 * time.Second))):
	}
	return t.finished()
}

// probe reads a disk's serial number and content.
type probe struct {
	task
	version       string // changes when the disk is written to or replaced
	serial, holds string
	label         *api.MirrorLabel
}

// probes has the latest probe of each device.
var probes = struct {
	sync.Mutex
	of map[string]*probe
}{of: map[string]*probe{}}

// probe starts to read a disk, unless that is under way or a recent result still holds.
func (h Host) probe(d api.LocalDisk) *probe {
	dir := h.dirOf(d)
	version := ""
	if stat := strings.Fields(read(dir, "stat")); len(stat) > 11 && read(dir, "queue/iostats") == "1" {
		version = fmt.Sprintln(read(dir, "diskseq"), d.Bytes, stat[4], stat[11]) // writes, discards
	}
	probes.Lock()
	defer probes.Unlock()
	p := probes.of[d.Device]
	if p != nil && (!p.finished() ||
		version != "" && p.version == version && p.holds != Unreadable && time.Since(p.at) < time.Minute) {
		return p
	}
	p = &probe{version: version}
	probes.of[d.Device] = p
	p.task = start(func() {
		p.serial = cmp.Or(read(dir, "device/serial"), read(dir, "device/vpd_pg80"), read(dir, "serial"))
		p.holds, p.label = content(d, unix.O_DIRECT)
	})
	return p
}

// open opens a device if scan lists it and it isn't the boot disk.
func open(scan func() ([]api.LocalDisk, error), device string, flags int) (*disk, error) {
	list, err := scan()
	i := slices.IndexFunc(list, func(d api.LocalDisk) bool { return d.Device == device })
	switch {
	case err != nil:
		return nil, err
	case i < 0:
		return nil, fmt.Errorf("this host has no disk %.200q", device)
	case list[i].Boot:
		return nil, fmt.Errorf("%s is the boot disk, which is never erased", device)
	}
	f, err := os.OpenFile(device, os.O_RDWR|flags, 0)
	if errors.Is(err, unix.EBUSY) {
		return nil, inUse(device)
	} else if err != nil {
		return nil, err
	}
	d := newDisk(f, list[i].Bytes)
	_ = d.call("stat", func(fd int) error { d.mode = aioModeOf(fd, flags); return nil }) // it is open
	return d, nil
}

func inUse(device string) error { return fmt.Errorf("%s is in use", device) }
