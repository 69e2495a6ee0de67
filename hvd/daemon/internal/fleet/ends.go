package fleet

import (
	"encoding/json"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/durable"
	"github.com/duet-ft/duet/hvd/internal/vmsock"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/writebehind"
)

// ends stores the records of the VMs that stay off after an end that nobody asked for. A VM's
// directory is in memory, so without this such a VM would look shut down after a power cut.
//
// The file is a JSON object with at most one api.GuestRecord for each defined VM, by its UUID.
type ends struct {
	path   string
	writer *writebehind.Writer

	mu      sync.Mutex
	records map[string]api.GuestRecord
	written map[string]api.GuestRecord // the file's content
	retryAt time.Time                  // after a write has failed
}

// openEnds reads the file at path. With an empty path the records stay in memory. A damaged file
// counts as empty, since the partner has the same records.
func openEnds(path string, log func(string)) *ends {
	e := &ends{path: path}
	b, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(b, &e.records) != nil || e.records == nil {
		e.records = map[string]api.GuestRecord{}
	}
	e.written = maps.Clone(e.records)
	e.writer = writebehind.Start(writebehind.Work{Due: e.due, Write: e.write, Report: func(err error) {
		if err != nil {
			log("can't save why VMs are off: " + err.Error())
		}
	}})
	return e
}

func (e *ends) due() time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.path == "" || maps.Equal(e.records, e.written) {
		return writebehind.Never
	}
	return time.Until(e.retryAt)
}

func (e *ends) write() (wrote bool, err error) {
	if e.due() == writebehind.Never {
		return false, nil
	}
	e.mu.Lock()
	records := maps.Clone(e.records)
	e.mu.Unlock()
	b, err := json.Marshal(records)
	if err == nil {
		err = durable.WriteFile(e.path, b)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if err != nil {
		e.retryAt = time.Now().Add(writebehind.RetryEvery)
		return true, err
	}
	e.written = records
	return true, nil
}

// note stores the record that a VM's process has left in its directory, if the VM stays off.
func (e *ends) note(dir, uuid string) {
	r := vmsock.LoadRecord(dir)
	if r == nil || r.UUID != uuid {
		return
	}
	r.LastEnd.At = r.LastEnd.At.UTC() // so that equal times are equal under ==
	e.mu.Lock()
	defer e.mu.Unlock()
	defer e.writer.Wake()
	switch {
	case r.LastEnd.State == api.EndOff:
		e.records[uuid] = *r
	case e.records[uuid].LastEnd.State == api.EndOff:
		// An empty record stays, to supersede the old one of a partner that is down now.
		upkeep.Stopped(r)
		e.records[uuid] = *r
	}
}

// restore puts a VM's stored record into its directory, unless that has one.
func (e *ends) restore(dir, uuid string) error {
	e.mu.Lock()
	r, stored := e.records[uuid]
	e.mu.Unlock()
	if !stored || vmsock.LoadRecord(dir) != nil {
		return nil
	}
	return vmsock.SaveRecord(dir, r)
}

// keepOnly drops the records of deleted VMs.
func (e *ends) keepOnly(vms []volume.Definition) {
	e.mu.Lock()
	defer e.mu.Unlock()
	defer e.writer.Wake()
	maps.DeleteFunc(e.records, func(uuid string, _ api.GuestRecord) bool {
		return !slices.ContainsFunc(vms, func(def volume.Definition) bool { return def.UUID == uuid })
	})
}
