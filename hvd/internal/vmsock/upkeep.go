package vmsock

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"syscall"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
)

const (
	recordName = "guest.json"
	// maxRecord is how many bytes load reads of a file.
	maxRecord = 4 << 10
)

// Brief sends the process its rules, the state of other VMs, and the partner's guest record.
func (c *Client) Brief(ctx context.Context, b upkeep.Brief) error {
	body, err := json.Marshal(b)
	if err != nil {
		return err
	}
	a, err := c.send(ctx, http.MethodPost, "/brief", bytes.NewReader(body))
	if err != nil {
		return err
	}
	defer a.Body.Close()
	if a.StatusCode != http.StatusOK {
		return api.ReadError(a)
	}
	return nil
}

// SaveRecord keeps the guest's record in a VM's directory, for the daemon and for the next process.
func SaveRecord(dir string, r api.GuestRecord) error {
	b, err := json.Marshal(r)
	if err != nil {
		return err
	}
	path := filepath.Join(dir, recordName)
	if err := os.WriteFile(path+".new", b, 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// LoadRecord returns the stored record, or nil if it is missing or unreadable.
func LoadRecord(dir string) *api.GuestRecord {
	var r api.GuestRecord
	if !load(dir, recordName, &r) {
		return nil
	}
	return &r
}

// load decodes a small file of a VM's directory.
func load(dir, name string, into any) bool {
	// A confined process can replace the file, so don't follow a link or block on a pipe.
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return false
	}
	b, err := io.ReadAll(io.LimitReader(f, maxRecord))
	return errors.Join(err, json.Unmarshal(b, into)) == nil
}
