package lio

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Config says what to serve.
type Config struct {
	// Dir holds volume, initramfs and console.log, for one target only.
	Dir string
	// Guest is a disk image of image/guest, for its kernel.
	Guest string
	// Kernel is how the kernel's release begins, such as "6.12.", where the image has several, as image/workload's; "": any.
	Kernel string
	// File is the volume; it is made, sparse, if it isn't there. Default: volume.img in Dir.
	File string
	// Size of the volume in bytes. 0: the file's.
	Size int64
	// User and Secret for CHAP, if User isn't empty; OwnUser and OwnSecret are what the target proves itself with.
	User, Secret, OwnUser, OwnSecret string
	// Initiators are the names that may log in, as by targetcli's acls; none: all may.
	Initiators []string
	// Core is the processor that the machine is pinned to.
	Core int

	// Block serves the disk as it is, by the backstore "block", and not as a file, through the kernel's page cache; see the package comment.
	Block bool
	// WriteBack has the target keep writes in its memory until a flush, as volumes do that targetcli makes of files. Else each write is
	// on the disk when it is acknowledged.
	WriteBack bool
	// AIO has fileio write past the page cache, with a result for each command.
	AIO bool
	// NoSaved leaves out the folder for registrations that should outlive a power cut, as Debian does.
	NoSaved bool
	// Zeroes has the target say that blocks which it took back hold zeros (unmap_zeroes_data). That is so where the volume is a file, as with Room.
	// Of a disk that is served through the page cache it isn't true.
	Zeroes bool
	// WriteRate is how many bytes a second the target's disk takes; 0: all it can.
	WriteRate int64
	// BadBlocks are blocks of 512 bytes that the target's disk can't read.
	BadBlocks []int64
	// Room is how many bytes a thin volume has for all that is written to it. It lives in the machine's memory then: a restart empties it.
	// 0: Size.
	Room int64
	// Store is what runs full beyond Room.
	Store Store
}

// Store is what a thin volume lies on. They differ in when Linux notices that there is no room.
type Store int

// The stores.
const (
	Tmpfs Store = iota // a file in memory: the write fails
	Ext4               // a sparse file on the machine's disk, which survives DropCache: the write fails
	Pool               // a thin block device: the write goes into the page cache, and its writeback fails
)

// withVolume makes the volume's file and fills in what the configuration leaves to it.
func (c Config) withVolume() (Config, error) {
	if c.File == "" {
		c.File = filepath.Join(c.Dir, "volume.img")
	}
	f, err := os.OpenFile(c.File, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return c, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return c, err
	}
	if c.Size == 0 {
		c.Size = info.Size()
	}
	if c.Size == 0 {
		return c, errors.New("the target's volume has no size")
	}
	if info.Size() < c.Size {
		err = f.Truncate(c.Size)
	}
	if err == nil && c.Store == Ext4 {
		err = exec.Command("/sbin/mke2fs", "-qF", "-t", "ext4", "-b", "4096", "-m", "0", c.File).Run()
	}
	return c, err
}

// drive is QEMU's option for the target's disk.
func (c Config) drive(id string) string {
	// A comma within a value is written twice.
	file := strings.ReplaceAll(c.File, ",", ",,")
	b := &strings.Builder{}
	fmt.Fprintf(b, "if=none,id=%s,format=raw,discard=unmap,detect-zeroes=off", id)
	if c.WriteRate > 0 {
		fmt.Fprintf(b, ",throttling.bps-write=%d", c.WriteRate)
	}
	if len(c.BadBlocks) == 0 {
		return b.String() + ",file=" + file
	}
	fmt.Fprintf(b, ",file.driver=blkdebug,file.image.driver=file,file.image.filename=%s", file)
	for i, sector := range c.BadBlocks {
		fmt.Fprintf(b, ",file.inject-error.%d.event=none,file.inject-error.%[1]d.iotype=read,file.inject-error.%[1]d.sector=%d", i, sector)
	}
	return b.String()
}
