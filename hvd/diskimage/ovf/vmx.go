package ovf

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

var (
	vmxMark   = regexp.MustCompile(`(?im)^\s*(\.encoding|config\.version|virtualHW\.version)\s*=`)
	vmxEscape = regexp.MustCompile(`\|[[:xdigit:]]{2}`)
	vmxDevice = regexp.MustCompile(`^([a-z]+)(\d{1,3})(?::(\d{1,3}))?\.present$`)
	// vmxBuses are the buses with disks, in the order in which the boot disk is looked for.
	vmxBuses = []string{"scsi", "sata", "nvme", "ide", "nvdimm"}
)

// IsVMX says whether a file is the configuration of a VMware VM (*.vmx), by its first bytes.
func IsVMX(head []byte) bool {
	text := bytes.TrimRight(toUTF8(head), "\x00")
	return bytes.IndexByte(text, 0) < 0 && vmxMark.Match(text)
}

// vmx has the settings of a .vmx file, by their keys in lower case.
type vmx map[string]string

// device is a present device, such as scsi0:1 or ethernet0.
type device struct {
	name, kind   string
	number, unit int // unit is -1 for what isn't on a controller
}

// ParseVMX reads the configuration of a VMware VM, of at most MaxSize bytes.
func ParseVMX(b []byte) (Machine, error) { return ParseVMXIn("", b) }

// Resolve returns the path that a file in dir means by a name.
func Resolve(dir, name string) string {
	if path.IsAbs(name) {
		dir = ""
	}
	return path.Join(dir, name)
}

// ParseVMXIn is ParseVMX for a file that is still in the directory home of its VM's host, unless
// that is "". Each Disk.File then is a path on that host.
func ParseVMXIn(home string, b []byte) (Machine, error) {
	if len(b) > MaxSize {
		return Machine{}, errTooLarge
	}
	if bytes.HasPrefix(b, []byte("\xff\xfe")) || bytes.HasPrefix(b, []byte("\xfe\xff")) {
		b = toUTF8(b)
	}
	v := vmx{}
	text := strings.TrimPrefix(string(b), "\ufeff")
	for line := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == '\n' || r == '\r' }) {
		key, value, _ := strings.Cut(line, "=")
		v[strings.ToLower(strings.TrimSpace(key))] = vmxValue(value)
	}
	uefi := strings.EqualFold(v["firmware"], "efi")
	m := Machine{
		Name: v["displayname"], MemoryMiB: number(v["memsize"]), Processors: max(1, number(v["numvcpus"])),
		UEFI: uefi, BIOS: !uefi, Windows: isWindows(v["guestos"]), Notes: v["annotation"],
	}
	var drives []device
	var networks []string
	for _, d := range v.devices() {
		switch {
		case d.kind == "ethernet":
			static, generated := mac(v[d.name+".address"]), mac(v[d.name+".generatedaddress"])
			if strings.EqualFold(v[d.name+".addresstype"], "static") {
				generated = ""
			}
			m.MACs = append(m.MACs, cmp.Or(generated, static))
			// Of a distributed port group there is only its key, and networkName may be left over.
			networks = append(networks, cmp.Or(v[d.name+".dvs.portgroupid"], v[d.name+".opaquenetwork.id"], v[d.name+".networkname"], v[d.name+".vnet"]))
			if start, told := v[d.name+".startconnected"]; told && !isTrue(start) {
				m.leaveOut("that %s was disconnected: here every network card is connected", d.name)
			}
		case d.kind == "pcipassthru":
			m.leaveOut("%s, a PCI device of its old host", d.name)
		case (d.kind == "serial" || d.kind == "parallel") && strings.EqualFold(v[d.name+".filetype"], "device"):
			m.leaveOut("%s, a port of its old host", d.name)
		case d.unit >= 0 && v.isDisk(d, &m):
			drives = append(drives, d)
		}
	}
	m.nameNetworks(networks)
	v.noteLeftOut(&m)
	err := v.addDisks(home, drives, &m)
	return m, err
}

// noteLeftOut names what the VM had beside its present devices.
func (v vmx) noteLeftOut(m *Machine) {
	for _, key := range slices.Sorted(maps.Keys(v)) {
		drive, named := strings.CutSuffix(key, ".filename")
		if named && !isTrue(v[drive+".present"]) && strings.EqualFold(path.Ext(v[key]), ".vmdk") {
			m.leaveOut("disk %.80q, whose drive is switched off", v[key])
		}
	}
	if v["usb.autoconnect.device0"] != "" {
		m.leaveOut("the USB devices of its old host")
	}
	if isTrue(v["vtpm.present"]) {
		m.leaveOut(noTPM)
	}
	if m.UEFI && isTrue(v["uefi.secureboot.enabled"]) {
		m.leaveOut(noSecureBoot)
	}
	if v["checkpoint.vmstate"] != "" {
		m.leaveOut("the memory of the suspended VM, so it starts as after a power failure")
	}
}

// vmxValue removes quotes, comments and escapes such as |22.
func vmxValue(text string) string {
	text, end := strings.TrimSpace(text), "#"
	if strings.HasPrefix(text, `"`) {
		text, end = text[1:], `"`
	}
	text, _, _ = strings.Cut(text, end)
	return pieces.Latin1(vmxEscape.ReplaceAllStringFunc(strings.TrimSpace(text), func(escape string) string {
		c, _ := strconv.ParseUint(escape[1:], 16, 8)
		return string([]byte{byte(c)})
	}))
}

func (v vmx) devices() (list []device) {
	for _, key := range slices.Sorted(maps.Keys(v)) {
		if m := vmxDevice.FindStringSubmatch(key); m != nil && isTrue(v[key]) {
			d := device{strings.TrimSuffix(key, ".present"), m[1], number(m[2]), number(m[3])}
			if m[3] == "" {
				d.unit = -1
			}
			list = append(list, d)
		}
	}
	slices.SortStableFunc(list, func(a, b device) int {
		return cmp.Or(slices.Index(vmxBuses, a.kind)-slices.Index(vmxBuses, b.kind), a.number-b.number, a.unit-b.unit)
	})
	return list
}

// isDisk tells disks from the other devices on a bus, and notes those that hold data.
func (v vmx) isDisk(d device, m *Machine) bool {
	kind, file := strings.ToLower(v[d.name+".devicetype"]), v[d.name+".filename"]
	controller, told := v[fmt.Sprintf("%s%d.present", d.kind, d.number)]
	switch {
	case !slices.Contains(vmxBuses, d.kind):
	case kind == "cdrom-image" && file != "":
		m.leaveOut("the CD or floppy image %.80q", file)
	case strings.Contains(kind, "cdrom"):
	case strings.Contains(kind, "passthru"):
		m.leaveOut("%s, a device of its old host", d.name)
	case file == "":
		m.leaveOut("drive %q, for which the export has no disk", d.name)
	case told && !isTrue(controller):
		m.leaveOut("disk %.80q, whose controller is switched off", file)
	default:
		return true
	}
	return false
}

func (v vmx) addDisks(home string, drives []device, m *Machine) error {
	switch {
	case len(drives) == 0 && v["encryption.keysafe"] != "":
		return errors.New("the VM is encrypted: remove the encryption in VMware, and import it then")
	case len(drives) == 0:
		return errNoDisk
	case len(drives) > maxDisks:
		return errManyDisks
	}
	boot, _, _ := strings.Cut(strings.ToLower(v["bios.hddorder"]), ",")
	if i := slices.IndexFunc(drives, func(d device) bool { return d.name == strings.TrimSpace(boot) }); i >= 0 {
		drives = slices.Concat(drives[i:i+1], drives[:i], drives[i+1:])
	} else if last := drives[len(drives)-1]; last.kind != drives[0].kind {
		m.UnknownOrder = fmt.Sprintf("the boot order, which the .vmx doesn't have: %s is the first disk; a line bios.hddOrder = %q would choose that one",
			drives[0].name, last.name)
	}
	for _, d := range drives {
		file := path.Clean(strings.ReplaceAll(v[d.name+".filename"], `\`, "/"))
		if home != "" {
			m.Disks = append(m.Disks, Disk{File: Resolve(home, file)})
			continue
		}
		if !fs.ValidPath(file) || strings.Contains(file, ":") { // a path of the old host is never followed
			file = path.Base(file)
		}
		// VMware gives a VM's first disk on each datastore the same name.
		if !fs.ValidPath(file) || slices.Contains(m.Disks, Disk{File: file}) {
			return fmt.Errorf("disk %s is in %.100q: put it into the VM's folder under a name of its own, and correct %[1]s.fileName",
				d.name, v[d.name+".filename"])
		}
		m.Disks = append(m.Disks, Disk{File: file})
	}
	return nil
}
