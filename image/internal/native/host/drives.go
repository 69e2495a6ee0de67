package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/duet-ft/duet/hvd/daemon"
	"github.com/duet-ft/duet/image/internal/native"
	"github.com/duet-ft/duet/image/lab/drive"
)

// Where a host has the directories of native.Drives.
const driveFiles, driveSockets = native.DriveDir, "/disk-sockets"

// disks are the host's data disks.
func disks() daemon.Disks {
	files := daemon.DiskFiles{Dir: driveFiles}
	if _, err := os.Stat(driveSockets); err != nil {
		return files
	}
	return drives{files}
}

// drives lists and locks the files, and does all I/O through the lab's drives.
type drives struct{ daemon.DiskFiles }

// Open implements daemon.Disks.
func (d drives) Open(device string) (daemon.Disk, error) {
	file, err := d.DiskFiles.Open(device)
	if err != nil {
		return nil, err
	}
	client, err := drive.Dial(filepath.Join(driveSockets, filepath.Base(device)))
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return openDrive{client, file}, nil
}

type openDrive struct {
	*drive.Client
	lock io.Closer
}

// Close implements daemon.Disk.
func (d openDrive) Close() error { return errors.Join(d.Client.Close(), d.lock.Close()) }
