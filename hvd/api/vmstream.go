package api

import (
	"context"
	"net/http"
	"strings"

	"github.com/duet-ft/duet/hvd/backup/stream"
)

// StreamRequest says how a VM is read.
type StreamRequest struct {
	// Mark is that of an earlier stream. What hasn't changed since may be left out.
	Mark string
	Rate int // in MiB/s; 0: no limit
	// SkipUnreadable puts zeros in the place of sectors that the volume can't read.
	SkipUnreadable bool
	// AllDisks includes those that the VM's no_backup names.
	AllDisks bool
}

// Path is the route of the stream, below the VM's own.
func (r StreamRequest) Path() string {
	path := StreamPath(r.Mark, r.Rate)
	if r.SkipUnreadable {
		path += "&skip_unreadable=true"
	}
	if r.AllDisks {
		path += "&all_disks=true"
	}
	return path
}

// StreamVM is ReadVM with all options.
func (c *Client) StreamVM(ctx context.Context, vm string, r StreamRequest) (stream.Source, error) {
	a, err := c.Send(ctx, http.MethodGet, vmPath(vm)+r.Path())
	if err != nil {
		return nil, err
	}
	return ReadStream(ctx, a)
}

// Lacks names the disks that were left out and the gaps, each behind "; ", to end an outcome with.
func (b VMBackup) Lacks() (text string) {
	if b.LeftOut != nil {
		text = "; left out: disk " + strings.Join(*b.LeftOut, ", disk ")
	}
	return text + gapsRemark(b.Gaps)
}

// Lacks is as of a backup.
func (s Snapshot) Lacks() string { return gapsRemark(s.Gaps) }

func gapsRemark(gaps *[]stream.Gap) string {
	if gaps == nil {
		return ""
	}
	return "; " + stream.GapsText(*gaps)
}
