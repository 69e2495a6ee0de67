package lio

import (
	"fmt"
	"strings"
)

const (
	// address is what QEMU's user network forwards to.
	address = "10.0.2.15/24"
	// configfs is where the target's objects are directories, and its settings files; see the kernel's
	// Documentation/target and targetcli(8), which does the same.
	configfs = "/sys/kernel/config"
	group    = configfs + "/target/iscsi/" + IQN + "/tpgt_1"
	unit     = group + "/lun/lun_0"
	// another has the same blocks, and another serial number: to initiators it is another volume.
	another = configfs + "/target/core/fileio_1/another"
	// roomDir is where a thin volume lives.
	roomDir = "/room"
)

// backstore is the volume in the target.
func (c Config) backstore() string {
	if c.Block {
		return configfs + "/target/core/iblock_0/volume"
	}
	return configfs + "/target/core/fileio_0/volume"
}

// mapUnit makes a backstore LUN 0, also for the initiators that are listed, and unmapUnit takes that away from the sessions that have it.
func (c Config) mapUnit(store string) []string {
	steps := []string{"mkdir " + unit, "link " + store + " " + unit + "/volume"}
	for _, name := range c.Initiators {
		steps = append(steps, "mkdir "+mapped(name), "link "+unit+" "+mapped(name)+"/volume")
	}
	return steps
}

func (c Config) unmapUnit() (steps []string) {
	for _, name := range c.Initiators {
		steps = append(steps, "remove "+mapped(name)+"/volume", "remove "+mapped(name))
	}
	return append(steps, "remove "+unit+"/volume", "remove "+unit)
}

// listed is the entry of an initiator in the list of those that may log in; mapped is its LUN 0.
func listed(initiator string) string { return group + "/acls/" + initiator }
func mapped(initiator string) string { return listed(initiator) + "/lun_0" }

// portals are the target's ports in its machine.
var portals = [2]int{3260, 3261}

// steps are what the machine's init does, see image/lio/init.
func (c Config) steps(modules []string) string {
	var b strings.Builder
	step := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	set := func(object, name, value string) { step("write %s/%s %s", object, name, value) }
	for _, m := range modules {
		step("module %s", m)
	}
	step("address eth0 %s", address)
	step("mount configfs %s", configfs)
	if !c.NoSaved {
		step("mkdir /var/target/pr") // registrations that should outlive a power cut are kept there
	}
	disk, options := "/dev/vda", ""
	if c.Room > 0 {
		disk = c.thin(step)
	}
	if c.WriteBack {
		options = ",fd_buffered_io=1"
	}
	if c.AIO {
		options += ",fd_async_io=1"
	}
	serials := map[string]string{c.backstore(): "duet-volume", another: "another"}
	control := fmt.Sprintf("fd_dev_name=%s,fd_dev_size=%d%s", disk, c.Size, options)
	if c.Block {
		delete(serials, another) // one at a time may have the disk
		control = "udev_path=" + disk
	}
	for store, serial := range serials {
		step("mkdir %s", store)
		set(store, "control", control)
		set(store, "wwn/vpd_unit_serial", serial)
		set(store, "enable", "1")
		set(store, "attrib/emulate_tpu", "1") // UNMAP; off by default
		if c.Zeroes {
			set(store, "attrib/unmap_zeroes_data", "1")
			set(store, "attrib/emulate_tpws", "1") // WRITE SAME with the UNMAP bit
		}
	}

	for _, name := range c.Initiators {
		step("mkdir %s", listed(name))
	}
	for _, s := range c.mapUnit(c.backstore()) {
		step("%s", s)
	}
	for _, port := range portals {
		step("mkdir %s/np/0.0.0.0:%d", group, port)
	}
	if len(c.Initiators) == 0 { // any may log in, and write; the target knows it again when it comes back
		set(group, "attrib/generate_node_acls", "1")
		set(group, "attrib/cache_dynamic_acls", "1")
		set(group, "attrib/demo_mode_write_protect", "0")
	}
	authentication := "0"
	if c.User != "" {
		authentication = "1"
	}
	for _, object := range c.authenticating() {
		if c.User != "" {
			set(object, "auth/userid", c.User)
			set(object, "auth/password", c.Secret)
		}
		if c.OwnUser != "" {
			set(object, "auth/userid_mutual", c.OwnUser)
			set(object, "auth/password_mutual", c.OwnSecret)
		}
	}
	set(group, "attrib/authentication", authentication)
	set(group, "enable", "1")
	return b.String()
}

// authenticating are the objects that have the passwords: each initiator that is listed, else the group.
func (c Config) authenticating() []string {
	if len(c.Initiators) == 0 {
		return []string{group}
	}
	var objects []string
	for _, name := range c.Initiators {
		objects = append(objects, listed(name))
	}
	return objects
}

// thin adds the steps that make a thin volume, and returns its path.
func (c Config) thin(step func(format string, args ...any)) string {
	const file, device = roomDir + "/volume", "/dev/loop0"
	step("mkdir %s", roomDir)
	if c.Store == Ext4 {
		step("ext4 /dev/vda %s", roomDir)
	} else {
		step("mount tmpfs %s size=%d", roomDir, c.Room)
	}
	step("%s", c.widen(c.Room))
	if c.Store != Pool {
		return file
	}
	step("loop %s %s %d", device, file, c.Size)
	return device
}

// widen is the step that gives a thin volume room, in bytes. On Ext4 that is room for new data.
func (c Config) widen(room int64) string {
	if c.Store == Ext4 {
		return fmt.Sprintf("ballast %s/ballast %d", roomDir, room)
	}
	return fmt.Sprintf("remount %s size=%d", roomDir, room)
}
