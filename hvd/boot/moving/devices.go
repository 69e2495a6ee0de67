package moving

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// named are device names that depend on the machine, with the disk's letters, or its number, and the partition's number.
var named = regexp.MustCompile(`^/dev/(?:(?:sd|hd|xvd|vd)([a-z]{1,3})|(?:nvme|mmcblk)(\d{1,3})(?:n\d+)?|cciss/c\d+d(\d{1,3}))(?:p?(\d{1,3}))?$`)

// byHardware are links to devices that are made of a disk's place or serial number. Those of LVM, of a RAID and of encrypted volumes have names that
// stay.
var byHardware = regexp.MustCompile(`^/dev/disk/by-(?:path/|id/(?:ata|scsi|wwn|nvme|usb|virtio|mmc|ieee1394)-)`)

// diskPrefix is the name of the VM's disks without their letter.
func (m Machine) diskPrefix() string {
	if m.SATA {
		return "/dev/sd"
	}
	return "/dev/vd"
}

// here says what Duet's machine calls a disk or partition of the old one. moved is false for names that stay, also for those of a RAID or of LVM. now
// is empty if the VM has no such disk, or if the name tells nothing about which one it was.
func here(device string, vm Machine) (now string, moved bool) {
	if byHardware.MatchString(device) {
		return "", true
	}
	m := named.FindStringSubmatch(device)
	if m == nil {
		return "", false
	}
	index := 0
	if m[1] != "" {
		for _, c := range m[1] {
			index = index*26 + int(c-'a') + 1
		}
		index--
	} else {
		_, _ = fmt.Sscan(m[2]+m[3], &index) // these are digits
	}
	if index < max(vm.Disks, 1) && index < 26 {
		now = vm.diskPrefix() + string(rune('a'+index)) + m[4]
	}
	return now, now != device
}

// rootArgument looks at kernel arguments that name disks.
func (s *system) rootArgument(m Machine) []Finding {
	var all []Finding
	root, _ := last(s.args, "root=")
	if _, given := last(fields(m.Cmdline), "root="); m.SATA && !m.Firmware && !given {
		root = strings.Replace(root, "/dev/vda", "/dev/sda", 1) // as the host does in a direct boot
	}
	if now, moved := here(root, m); moved {
		f := Finding{
			Reason: RootName, Effect: NoStart,
			Text: fmt.Sprintf("The kernel's arguments name the root file system %.100q, and the VM has no such disk: the guest doesn't start", root),
			Cure: fmt.Sprintf("Name it by its UUID, which blkid shows in the old system: duet vm set %s cmdline=root=UUID=...", cmp.Or(m.Name, "NAME")),
		}
		if m.Firmware {
			f.Cure = "Name it by its UUID, which blkid shows in the old system: root=UUID=... " + inLoader
		}
		if now != "" {
			f.Cure, f.set.args = "Use its new name", []string{"root=" + now}
		}
		all = append(all, f)
	}
	resume, given := last(s.args, "resume=")
	if !given {
		resume = variables(s.ramdisk.resume)["RESUME"]
	}
	if _, moved := here(resume, m); moved && !slices.Contains(s.args, "noresume") {
		all = append(all, Finding{
			Reason: SwapName, Effect: SlowStart,
			Text: fmt.Sprintf("The guest looks for a saved memory on %.100q, and the VM has no such disk: it waits for that at each start", resume),
			Cure: "Have it start without that", set: change{args: []string{"noresume"}},
		})
	}
	return all
}

// mount is a line of /etc/fstab or /etc/crypttab that names a disk of the old machine.
type mount struct{ device, place string }

// fileSystems looks at what the guest is to mount, to unlock and to swap on.
//
// As systemd.mount(5) and systemd-fstab-generator(8) say: the guest needs all that is mounted at its start, unless an option says nofail or noauto. It
// waits 90 seconds for a disk that is missing, and stops in emergency mode. For swap it only waits. The root file system's own line does no harm
// with systemd, since the kernel's arguments decide there.
func (s *system) fileSystems(m Machine) []Finding {
	var mounts, swaps []mount
	for _, line := range lines(s.text("/etc/fstab")) {
		f := append(strings.Fields(line), "", "", "", "")
		e := mount{strings.Trim(f[0], `"'`), f[1]}
		if _, moved := here(e.device, m); !moved || optional(f[3]) || e.place == "/" && s.systemd {
			continue
		}
		if f[2] == "swap" {
			swaps = append(swaps, e)
		} else if !slices.Contains([]string{"iso9660", "udf", "udf,iso9660", "auto"}, f[2]) || !strings.Contains(f[3], "user") { // a CD, a stick
			mounts = append(mounts, e)
		}
	}
	all := s.named(m, MountName, NoStart, "/etc/fstab", mounts, "the guest waits for it, and stops in emergency mode")
	all = append(all, s.named(m, SwapName, SlowStart, "/etc/fstab", swaps, "the guest waits for it for 90 seconds at each start, and goes on without this swap")...)
	mounts = nil
	for _, line := range lines(s.text("/etc/crypttab")) {
		f := append(strings.Fields(line), "", "", "", "")
		if _, moved := here(f[1], m); moved && !optional(f[3]) {
			mounts = append(mounts, mount{f[1], f[0]})
		}
	}
	all = append(all, s.named(m, MountName, NoStart, "/etc/crypttab", mounts, "the guest waits for it, and can't unlock what is on it")...)
	return append(all, s.volumeManager(m.diskPrefix())...)
}

// optional tells whether the guest starts without waiting for a disk, by the options of its line.
func optional(options string) bool {
	return slices.ContainsFunc(strings.Split(options, ","), func(o string) bool {
		return slices.Contains([]string{"nofail", "noauto", "x-systemd.automount", "_netdev"}, o)
	})
}

// named makes one finding of all lines of a file.
func (s *system) named(m Machine, reason Reason, effect Effect, file string, list []mount, comes string) []Finding {
	var devices []string
	further := ""
	for _, e := range list {
		if now, _ := here(e.device, m); now == "" && named.MatchString(e.device) {
			further = "Copy the old machine's other disks to the VM, too, or add nofail to their lines. "
		}
		if !slices.Contains(devices, e.device) && len(strings.Join(devices, " ")) < 300 && plain.MatchString(e.device) { // so that the command stays whole
			devices = append(devices, e.device)
		}
	}
	if len(devices) == 0 {
		return nil
	}
	what := "a disk"
	if len(devices) > 1 {
		what = "disks"
	}
	return []Finding{{
		Reason: reason, Effect: effect,
		Text: fmt.Sprintf("%s names %s as the old machine did (%s), and the VM has %sa: %s", file, what, strings.Join(devices, ", "), m.diskPrefix(), comes),
		Cure: further + s.newNames(m, effect, file, devices),
	}}
}

// newNames says how to bring a file up to date. In the VM it is done in a moment, if it is known what the disks are called there. Else the old system has
// to tell their UUIDs, and its disk has to be copied again.
func (s *system) newNames(m Machine, effect Effect, file string, devices []string) string {
	again := ""
	if file == "/etc/crypttab" {
		again = s.rebuild("", "; ") // initrds have a copy
	}
	command := "sed -i"
	for _, old := range devices {
		now, _ := here(old, m)
		if now == "" {
			command = ""
			break
		}
		command += fmt.Sprintf(` -e 's|%s\([[:space:]]\)|%s\1|'`, old, now)
	}
	switch {
	case command == "":
		id := "UUID"
		if file == "/etc/crypttab" {
			id = "PARTUUID" // swap with a new key at each start has no other
		}
		// A name whose disk isn't there stays: typed in the VM by mistake, this changes nothing.
		return fmt.Sprintf(`Type as root in the old system, and copy its disk again: for d in %s; do u=$(blkid -s %s -o value $d) && sed -i "s|$d\([[:space:]]\)|%s=$u\1|" %s; done%s`,
			strings.Join(devices, " "), id, id, file, again)
	case effect == NoStart:
		return "Type at the VM's console in emergency mode, which wants root's password, and restart the guest: " + command + " " + file + again
	}
	return "Type as root at the VM's console: " + command + " " + file + again
}
