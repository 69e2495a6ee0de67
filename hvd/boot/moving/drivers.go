package moving

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/boot/initrd"
)

// The programs that make initrds.
const (
	dracut         = "dracut"
	initramfsTools = "initramfs-tools"
	mkinitcpio     = "mkinitcpio"
)

// The drivers that a guest needs for its disks.
var (
	virtioDrivers = []string{"virtio_pci", "virtio_blk"}
	sataDrivers   = []string{"ahci", "sd_mod"}
	// options are the names in the kernel's configuration that differ from their driver's.
	options = map[string]string{"ahci": "SATA_AHCI", "sd_mod": "BLK_DEV_SD"}
)

// ramdisk is what matters here of an initrd.
type ramdisk struct {
	err      error
	modules  map[string]bool // virtio_blk and so on
	versions []string        // of the kernels that it has modules for
	builtin  string          // its copy of modules.builtin
	maker    string          // which program made it; empty if that isn't known
	renames  bool            // it obeys the kernel argument ifname=
	resume   string          // what initramfs-tools were told of the place of a saved memory
	devices  string          // its copy of LVM's list of disks
}

// module splits the path of a driver, packed or not.
var module = regexp.MustCompile(`^(?:usr/)?lib/modules/([^/]+)/.*/([^/]+)\.ko(?:\.[a-z0-9]+)?$`)

func readRamdisk(b []byte) ramdisk {
	r := ramdisk{modules: map[string]bool{}}
	if len(b) == 0 {
		return r
	}
	var resume, devices, builtin strings.Builder
	r.err = initrd.Walk(b, func(f initrd.File) error {
		read := func(to *strings.Builder) error {
			content, err := io.ReadAll(io.LimitReader(f.Content, int64(maxText-to.Len())))
			to.Write(content)
			return err
		}
		if m := module.FindStringSubmatch(f.Name); m != nil {
			if !slices.Contains(r.versions, m[1]) && len(r.versions) < 8 {
				r.versions = append(r.versions, m[1])
			}
			if name := strings.ReplaceAll(m[2], "-", "_"); strings.HasPrefix(name, "virtio") || slices.Contains(sataDrivers, name) {
				r.modules[name] = true
			}
			return nil
		}
		name := strings.TrimPrefix(f.Name, "usr/")
		switch {
		case strings.HasPrefix(name, "lib/dracut"):
			r.maker = dracut
			r.renames = r.renames || strings.HasSuffix(name, "ifname-genrules.sh")
		case name == "conf/initramfs.conf":
			r.maker = initramfsTools
		case name == "init_functions":
			r.maker = mkinitcpio
		case strings.HasPrefix(name, "conf/conf.d/"):
			return read(&resume)
		case name == "etc/lvm/devices/system.devices":
			return read(&devices)
		case path.Base(name) == "modules.builtin":
			return read(&builtin)
		}
		return nil
	})
	r.resume, r.devices, r.builtin = resume.String(), devices.String(), builtin.String()
	return r
}

// builtIn tells whether the kernel has a driver in itself, and whether that is known at all. Three files say so, of which any may be out of reach:
// modules.builtin of the initrd, that of the root file system, and the kernel's configuration beside it in /boot.
func (s *system) builtIn(name string) (is, known bool) {
	list := s.ramdisk.builtin
	config := ""
	for _, v := range s.versions() {
		list += s.text("/lib/modules/" + v + "/modules.builtin")
		config += s.text("/boot/config-" + v)
	}
	is = strings.Contains(list, "/"+name+".ko") || strings.Contains(list, "/"+strings.ReplaceAll(name, "_", "-")+".ko") ||
		strings.Contains(config, "CONFIG_"+cmp.Or(options[name], strings.ToUpper(name))+"=y")
	return is, list != "" || config != ""
}

// versions are the names that the kernel's directory in /lib/modules may have. The initrd knows best: the kernel's file may be called vmlinuz-linux.
func (s *system) versions() []string {
	all := slices.Clone(s.ramdisk.versions)
	if s.Version != "" && !slices.Contains(all, s.Version) {
		all = append(all, s.Version)
	}
	return slices.DeleteFunc(all, func(v string) bool { return !plain.MatchString(v) })
}

// drivers looks for those that the guest needs for its root file system, which have to be in the initrd or in the kernel, and for the network card's,
// which may also be on the root file system.
func (s *system) drivers(m Machine) []Finding {
	switch {
	case errors.Is(s.ramdisk.err, initrd.ErrUnsupported):
		return nil
	case s.ramdisk.err != nil:
		return []Finding{{
			Reason: InitrdDamaged, Effect: NoStart,
			Text: fmt.Sprintf("The initrd of %s is damaged, so the guest can't find its root file system: %v", s.Kernel, s.ramdisk.err),
			Cure: "Make a new initrd in the old system, and copy its disk again" + s.rebuild("", ": "),
		}}
	}
	needed := virtioDrivers
	if m.SATA {
		needed = sataDrivers
	}
	missing := s.missing(needed)
	var all []Finding
	if len(missing) > 0 {
		where, comes := "The initrd of "+s.Kernel, "the guest doesn't find its root file system, and ends in the emergency shell of its initrd"
		if len(s.Initrd) == 0 {
			where, comes = "The kernel "+s.Kernel+", which has no initrd,", "the guest doesn't find its root file system"
		}
		all = append(all, Finding{
			Reason: DiskDriver, Effect: NoStart,
			Text: fmt.Sprintf("%s lacks drivers for the VM's disks (%s): %s", where, strings.Join(missing, ", "), comes),
			Cure: "Add the drivers in the old system, and copy its disk again" + s.rebuild(strings.Join(needed, " "), ": "),
		})
		if !m.SATA && !m.OnlyVirtio && len(s.missing(sataDrivers)) == 0 {
			all[0].Cure = "Give it SATA disks, for which it has the drivers: duet vm set " + cmp.Or(m.Name, "NAME") + " disk_bus=sata"
			all[0].Mend = map[string]string{"disk_bus": "sata"}
		}
	}
	return append(all, s.networkDriver()...)
}

// missing returns the drivers that are known to be neither in the initrd nor in the kernel.
func (s *system) missing(drivers []string) []string {
	return slices.DeleteFunc(slices.Clone(drivers), func(name string) bool {
		is, known := s.builtIn(name)
		return is || !known || s.ramdisk.modules[name]
	})
}

func (s *system) networkDriver() []Finding {
	is, known := s.builtIn("virtio_net")
	if is || !known || s.ramdisk.modules["virtio_net"] {
		return nil
	}
	read := false
	for _, v := range s.versions() {
		list := s.text("/lib/modules/" + v + "/modules.dep")
		if strings.Contains(list, "/virtio_net.ko") {
			return nil
		}
		read = read || list != ""
	}
	if !read {
		return nil // the root file system may have it
	}
	return []Finding{{
		Reason: NetworkDriver, Effect: NoNetwork,
		Text: fmt.Sprintf("The guest has no driver for the VM's network card (virtio_net) for its kernel %s: it starts without its network", s.Kernel),
		Cure: "Install the rest of the kernel's drivers in the old system, and copy its disk again. The package is called linux-modules-VERSION in Ubuntu, and kernel-modules in RHEL and Fedora",
	}}
}

// rebuild is the command that makes a new initrd, with these drivers in it, behind a separator. It is empty where nobody knows how.
//
// dracut(8): --add-drivers adds modules to those that the present hardware needs, and --kver without a file name writes the kernel's usual initrd.
// initramfs-tools(7): /etc/initramfs-tools/modules lists modules that are always loaded. mkinitcpio.conf(5): so does MODULES, and -P makes the
// initrds of all presets. The first two were tried with the programs of Debian 12, mkinitcpio's wasn't.
func (s *system) rebuild(drivers, separator string) string {
	version := ""
	if list := s.versions(); len(list) > 0 {
		version = list[0]
	}
	maker := s.ramdisk.maker
	if maker == "" {
		maker = s.maker()
	}
	command := ""
	switch maker {
	case dracut:
		command = "dracut -f"
		if drivers != "" {
			command += ` --add-drivers "` + drivers + `"`
		}
		if version != "" {
			command += " --kver " + version
		}
	case initramfsTools:
		if drivers != "" {
			command = `printf '%s\n' ` + drivers + " >> /etc/initramfs-tools/modules && "
		}
		command += "update-initramfs -u"
		if version != "" {
			command += " -k " + version
		}
	case mkinitcpio:
		if drivers != "" {
			command = "sed -i 's/^MODULES=(/&" + drivers + " /' /etc/mkinitcpio.conf && "
		}
		command += "mkinitcpio -P"
	default:
		return ""
	}
	return separator + command
}

// maker says which program of the guest makes initrds, if the initrd itself doesn't tell.
func (s *system) maker() string {
	for _, m := range []struct{ program, maker string }{{"update-initramfs", initramfsTools}, {"mkinitcpio", mkinitcpio}, {"dracut", dracut}} {
		for _, dir := range []string{"/usr/sbin/", "/usr/bin/", "/sbin/"} {
			if s.has(dir + m.program) {
				return m.maker
			}
		}
	}
	return ""
}
