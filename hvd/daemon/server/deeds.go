package server

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
)

// deeds describes the routes that need an operator. One without words is a step of another one, or
// reveals little, and is recorded only when it is denied.
var deeds = map[string]string{
	"POST /v1/session":                        "log in",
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
	"POST /v1/vms/{name}/rename":              "rename VM {name}",
	"POST /v1/partner/vms/{name}/{action}":    "{action} VM {name}",
	"POST /v1/vms":                            "create a VM",
	"DELETE /v1/vms/{name}":                   "delete VM {name}",
	"GET /v1/vms/{name}/definition":           "",
	"PATCH /v1/vms/{name}/definition":         "change the definition of VM {name}",
	"GET /v1/vms/{name}/console":              "open the console of VM {name}",
	"GET /v1/vms/{name}/screen":               "open the screen of VM {name}",
	"GET /v1/vms/{name}/recording":            "record VM {name}",
	"GET /v1/vms/{name}/vsock/{port}":         "connect to vsock port {port} of VM {name}",
	"POST /v1/vms/{name}/{action}":            "{action} VM {name}",
	"POST /v1/vms/{name}/disks/{disk}":        "add disk {disk} to VM {name}",
	"DELETE /v1/vms/{name}/disks/{disk}":      "delete disk {disk} of VM {name}",
	"POST /v1/vms/{name}/disks/{disk}/grow":   "grow disk {disk} of VM {name}",
	"POST /v1/vms/{name}/disks/{disk}/copy":   "copy disk {disk} of VM {name}",
	"POST /v1/vms/{name}/disks/{disk}/check":  "",
	"GET /v1/vms/{name}/disks/{disk}/content": "export disk {disk} of VM {name}",
	"PUT /v1/vms/{name}/disks/{disk}/content": "import an image onto disk {disk} of VM {name}",
	"GET /v1/vms/{name}/disks/{disk}/sums":    "",
	"PUT /v1/vms/{name}/disks/{disk}/rest":    "import an image onto disk {disk} of VM {name}",
	"GET /v1/import":                          "import an image",
	"GET /v1/audit":                           "",
	"POST /v1/alerts/acknowledge":             "acknowledge that writes may be lost",
	"POST /v1/alerts/test":                    "send a test alert",
	"GET /v1/users":                           "",
	"POST /v1/users":                          "add a user",
	"DELETE /v1/users/{user}":                 "remove user {user}",
	"PUT /v1/update":                          "upload an update",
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
	"POST /v1/netboot":                        "enable network boot for new servers",
	"DELETE /v1/netboot":                      "disable network boot for new servers",

	"DELETE /v1/jobs/{id}":                              "cancel job {id}",
	"GET /v1/vms/{name}/stream":                         "download a backup of VM {name}",
	"PUT /v1/vms/{name}/stream":                         "restore VM {name} from an upload",
	"POST /v1/vms/{name}/backups":                       "back up VM {name}",
	"POST /v1/backups/verify":                           "verify backups",
	"POST /v1/backups/restore":                          "restore a VM from a backup",
	"POST /v1/vms/{name}/clone":                         "clone VM {name}",
	"POST /v1/vms/{name}/snapshots":                     "take a snapshot of VM {name}",
	"DELETE /v1/vms/{name}/snapshots/{snapshot}":        "delete snapshot {snapshot} of VM {name}",
	"POST /v1/vms/{name}/snapshots/{snapshot}/rollback": "roll VM {name} back to snapshot {snapshot}",
}

// relayed are the routes that ?host= can direct to the partner.
var relayed = routesOf("/v1/host/shutdown", "/v1/host/settings", "/v1/host/settings/{step}")

var deedPattern = matcher(slices.Collect(maps.Keys(deeds)))

// describe returns the VM that a request is about, and what it asks for. A route that isn't in
// deeds is described by its method and path.
func describe(r *http.Request) (vm, deed string) {
	pattern := deedPattern(r)
	deed, known := deeds[pattern]
	_, path, _ := strings.Cut(pattern, " ")
	names, values := strings.Split(path, "/"), strings.Split(r.URL.Path, "/")
	if !known || len(names) != len(values) {
		return "", requestLine(r)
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
	deed = strings.NewReplacer(words...).Replace(deed)
	if host := r.URL.Query().Get("host"); host != "" && deed != "" && relayed(r) {
		deed += fmt.Sprintf(" (host %.40s)", host)
	}
	return vm, deed
}

// requestLine leaves the query out, which might hold a secret.
func requestLine(r *http.Request) string {
	return fmt.Sprintf("%.10s %.100s", r.Method, r.URL.EscapedPath())
}
