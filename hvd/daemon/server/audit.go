package server

import (
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// A script that asks again and again must not push all other events out of the journal.
const (
	// readAgain is after how long the same reading is told again, such as a look into a guest.
	readAgain = time.Hour
	// changeAgain is the same for a change, as long as nobody asks for another one.
	changeAgain = time.Minute
	// maxReads bounds how many readings are remembered.
	maxReads = 1024
)

// asker is who makes a request.
type asker struct {
	api.User
	page bool // by a session, and not by a token
	from netip.Addr
}

// String is who that is, in words.
func (a asker) String() string {
	switch {
	case a.Name != "":
		return "user " + a.Name
	case a.page:
		return "somebody with the host's password"
	}
	return "somebody with the host's token"
}

// audit tells who has asked for what only operators may. It does so before the work, which may fail or restart the host.
type audit struct {
	tell func(api.Event) // or nil

	mu      sync.Mutex
	reads   map[string]time.Time // when each line was told
	change  string               // the last line of one
	changed time.Time
}

func (a *audit) note(now time.Time, who asker, r *http.Request) {
	vm, deed := describe(r)
	line := fmt.Sprintf("asked by %s from %s: %s", who, who.from, deed)
	if a.tell == nil || deed == "" || dryRun(r) {
		return
	}
	// The line doesn't tell two bodies apart.
	if fresh := a.fresh(now, line, r.Method == http.MethodGet || r.Method == http.MethodHead); !fresh && r.ContentLength == 0 {
		return
	}
	a.tell(api.Event{At: now, VM: vm, Kind: api.EventUser, Reason: api.ReasonAsked, What: line, User: who.Name, Address: who.from.String()})
}

// fresh says that a line wasn't told lately, and notes that it is now.
func (a *audit) fresh(now time.Time, line string, reads bool) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !reads {
		if line == a.change && now.Sub(a.changed) < changeAgain {
			return false
		}
		a.change, a.changed = line, now
		return true
	}
	if at, ok := a.reads[line]; ok && now.Sub(at) < readAgain {
		return false
	}
	if a.reads == nil || len(a.reads) >= maxReads {
		a.reads = map[string]time.Time{}
	}
	a.reads[line] = now
	return true
}

// deeds says in words what the routes do. A route with no words is a step of another one, or tells little, and makes no event.
var deeds = map[string]string{
	"POST /v1/host/drain":                     "drain the host",
	"POST /v1/host/undrain":                   "undrain the host",
	"POST /v1/host/pair":                      "pair the host",
	"POST /v1/host/unpair":                    "unpair the host",
	"GET /v1/host/settings":                   "",
	"PATCH /v1/host/settings":                 "change settings",
	"POST /v1/host/settings/confirm":          "confirm a change of settings",
	"POST /v1/host/settings/undo":             "undo a change of settings",
	"POST /v1/host/settings/restart":          "restart a host with new settings",
	"POST /v1/volume/discover":                "",
	"POST /v1/volume/check":                   "",
	"POST /v1/volume/format":                  "format a volume",
	"POST /v1/host/shutdown":                  "shut the host down",
	"POST /v1/pair/shutdown":                  "shut both hosts down",
	"POST /v1/vms/{name}/rename":              "rename {name}",
	"POST /v1/partner/vms/{name}/{action}":    "{action} {name}",
	"POST /v1/vms":                            "create a VM",
	"DELETE /v1/vms/{name}":                   "delete {name}",
	"GET /v1/vms/{name}/definition":           "",
	"PATCH /v1/vms/{name}/definition":         "change the definition of {name}",
	"GET /v1/vms/{name}/console":              "open the console of {name}",
	"GET /v1/vms/{name}/screen":               "open the screen of {name}",
	"GET /v1/vms/{name}/recording":            "record {name}",
	"GET /v1/vms/{name}/vsock/{port}":         "connect to vsock port {port} of {name}",
	"POST /v1/vms/{name}/{action}":            "{action} {name}",
	"POST /v1/vms/{name}/disks/{disk}":        "add disk {disk} to {name}",
	"DELETE /v1/vms/{name}/disks/{disk}":      "delete disk {disk} of {name}",
	"POST /v1/vms/{name}/disks/{disk}/grow":   "grow disk {disk} of {name}",
	"POST /v1/vms/{name}/disks/{disk}/copy":   "copy disk {disk} of {name}",
	"POST /v1/vms/{name}/disks/{disk}/check":  "",
	"GET /v1/vms/{name}/disks/{disk}/content": "export disk {disk} of {name}",
	"PUT /v1/vms/{name}/disks/{disk}/content": "import an image onto disk {disk} of {name}",
	"GET /v1/vms/{name}/disks/{disk}/sums":    "",
	"PUT /v1/vms/{name}/disks/{disk}/rest":    "import an image onto disk {disk} of {name}",
	"GET /v1/import":                          "import an image",
	"GET /v1/audit":                           "",
	"POST /v1/alerts/test":                    "send a test alert",
	"GET /v1/users":                           "",
	"POST /v1/users":                          "add a user",
	"DELETE /v1/users/{user}":                 "remove user {user}",
	"PUT /v1/update":                          "take an update",
	"POST /v1/update/try":                     "restart the host with an update",
	"POST /v1/update/restart":                 "restart the host",
	"PUT /v1/update/schedule":                 "change the schedule of updates",
	"GET /v1/backup":                          "back up the host",
	"POST /v1/backup/sealed":                  "back up the host",
	"PUT /v1/backup":                          "restore a backup",
	"POST /v1/backup/restore":                 "restore a backup",
	"POST /v1/install/{disk}":                 "install the host's system on {disk}",
	"POST /v1/host/speed/{part}":              "measure the speed of the {part}",
	"POST /v1/hosttest":                       "test the host",
	"DELETE /v1/hosttest":                     "stop the test of the host",
	"POST /v1/netboot":                        "invite new servers",
	"DELETE /v1/netboot":                      "end the invitation of new servers",
}

var deedPattern = matcher(slices.Collect(maps.Keys(deeds)))

// describe says which VM a request is about, and what it asks for. A route that isn't in deeds is told by its method and path.
func describe(r *http.Request) (vm, deed string) {
	pattern := deedPattern(r)
	deed, known := deeds[pattern]
	_, path, _ := strings.Cut(pattern, " ")
	names, values := strings.Split(path, "/"), strings.Split(r.URL.Path, "/")
	if !known || len(names) != len(values) {
		return "", fmt.Sprintf("%.10s %.100s", r.Method, r.URL.EscapedPath())
	}
	var words []string
	for i, name := range names {
		value := fmt.Sprintf("%.40s", values[i])
		if name == "{name}" {
			vm = value
		}
		if strings.HasPrefix(name, "{") {
			words = append(words, name, value)
		}
	}
	return vm, strings.NewReplacer(words...).Replace(deed)
}
