package server

import (
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/volume"
)

// operation is what the OpenAPI document says of a route beside the manual's words.
type operation struct {
	id string
	// in and out are a value of the body's type, a media, or nil for no body; in may be a mergePatch.
	in, out any
	query   string // names of queryParameters
	upgrade string // the protocols of the route's stream
	text    string // for a route that api.md has in no table
}

type (
	media      string
	mergePatch struct{ of any }
	ndjson     struct{ of any }
	form       struct{}
	nothing    = struct{}
)

const binaryData media = "application/octet-stream"

// operations has each route of a host, those of the programs beside the daemon included.
var operations = map[string]operation{
	"GET /v1/openapi.json": {id: "getOpenAPI", out: media("application/json")},
	"POST /v1/session":     {id: "logIn", in: loginRequest{}, out: nothing{}, text: "opens a session of the web UI, and sets its cookie"},
	"DELETE /v1/session":   {id: "logOut", out: nothing{}, text: "ends the session"},

	"GET /v1/status":             {id: "getStatus", out: api.Status{}},
	"GET /v1/host":               {id: "getHost", out: api.Host{}},
	"GET /v1/host/check":         {id: "checkHost", out: []api.Finding{}},
	"POST /v1/host/drain":        {id: "drainHost", out: api.Host{}, query: "force"},
	"POST /v1/host/undrain":      {id: "undrainHost", out: api.Host{}},
	"POST /v1/host/pair":         {id: "pairHost", in: pairRequest{}, out: api.Host{}},
	"POST /v1/host/unpair":       {id: "unpairHost", out: api.Host{}},
	"POST /v1/host/shutdown":     {id: "shutDownHost", in: api.ShutdownRequest{}, out: api.Shutdown{}, query: "host"},
	"POST /v1/pair/shutdown":     {id: "shutDownPair", in: api.ShutdownRequest{}, out: api.Shutdown{}},
	"POST /v1/host/speed/{part}": {id: "measureSpeed", out: api.Finding{}},
	"GET /v1/events":             {id: "listEvents", out: []api.Event{}, query: "since vm pair"},
	"GET /v1/outages":            {id: "listOutages", out: []api.Outage{}},

	"GET /v1/audit":               {id: "listAudit", out: api.AuditLog{}, query: "since vm user last"},
	"GET /v1/alerts":              {id: "listAlerts", out: api.Alerts{}},
	"POST /v1/alerts/acknowledge": {id: "acknowledgeAlerts", in: nothing{}, out: api.Acknowledged{}},
	"POST /v1/alerts/test":        {id: "testAlerts", in: nothing{}, out: []api.AlertChannel{}},
	"GET /metrics":                {id: "getMetrics", out: media("text/plain")},
	"GET /v1/vms/{name}/history":  {id: "getHistory", out: api.History{}, query: "span"},
	"GET /v1/vms/{name}/cost":     {id: "getCost", out: api.Cost{}},

	"GET /v1/host/settings":          {id: "getSettings", out: api.Settings{}, query: "host"},
	"PATCH /v1/host/settings":        {id: "changeSettings", in: mergePatch{hostSettings{}}, out: api.Settings{}, query: "host dry_run alone"},
	"POST /v1/host/settings/confirm": {id: "confirmSettings", out: api.Settings{}, query: "host"},
	"POST /v1/host/settings/undo":    {id: "undoSettings", out: api.Settings{}, query: "host"},
	"POST /v1/host/settings/restart": {id: "restartForSettings", out: api.Settings{}, query: "host"},

	"GET /v1/volume":           {id: "getVolume", out: api.Report{}},
	"POST /v1/volume/discover": {id: "discoverUnits", in: hostcfg.Volume{}, out: []api.Unit{}},
	"POST /v1/volume/check":    {id: "checkUnit", in: hostcfg.Volume{}, out: api.UnitCheck{}},
	"POST /v1/volume/format":   {id: "formatUnit", in: hostcfg.Volume{}, out: api.UnitCheck{}},

	"GET /v1/vms":                          {id: "listVMs", out: []api.VM{}},
	"POST /v1/vms":                         {id: "createVM", in: volume.Definition{}, out: api.VM{}},
	"GET /v1/vms/{name}":                   {id: "getVM", out: api.VM{}},
	"DELETE /v1/vms/{name}":                {id: "deleteVM", out: nothing{}},
	"GET /v1/vms/{name}/definition":        {id: "getDefinition", out: volume.Definition{}},
	"PATCH /v1/vms/{name}/definition":      {id: "changeDefinition", in: mergePatch{volume.Definition{}}, out: volume.Definition{}},
	"POST /v1/vms/{name}/rename":           {id: "renameVM", in: api.Rename{}, out: api.VM{}},
	"POST /v1/vms/{name}/start":            {id: "startVM", out: api.Outcome{}},
	"POST /v1/vms/{name}/shutdown":         {id: "shutDownVM", out: api.Outcome{}},
	"POST /v1/vms/{name}/stop":             {id: "stopVM", out: api.Outcome{}},
	"POST /v1/vms/{name}/switchover":       {id: "switchOverVM", out: api.Outcome{}},
	"POST /v1/vms/{name}/test-failover":    {id: "testFailover", out: api.Outcome{}},
	"POST /v1/vms/{name}/force-start":      {id: "forceStartVM", out: api.Outcome{}},
	"POST /v1/vms/{name}/protect":          {id: "protectVM", out: api.VM{}},
	"POST /v1/vms/{name}/unprotect":        {id: "unprotectVM", out: api.VM{}},
	"POST /v1/partner/vms/{name}/{action}": {id: "orderPartner", out: nothing{}},
	"GET /v1/vms/{name}/console":           {id: "openConsole", out: media("text/plain"), upgrade: "console websocket"},
	"GET /v1/vms/{name}/screen":            {id: "openScreen", upgrade: "rfb websocket"},
	"GET /v1/vms/{name}/vsock/{port}":      {id: "openVsock", upgrade: "vsock"},
	"GET /v1/vms/{name}/recording":         {id: "recordVM", out: binaryData, query: "for"},

	"GET /v1/disks":                           {id: "listDisks", out: []api.Disk{}},
	"POST /v1/vms/{name}/disks/{disk}":        {id: "addDisk", in: api.DiskSize{}, out: api.Disk{}},
	"DELETE /v1/vms/{name}/disks/{disk}":      {id: "deleteDisk", out: nothing{}},
	"POST /v1/vms/{name}/disks/{disk}/grow":   {id: "growDisk", in: api.DiskSize{}, out: api.Disk{}},
	"POST /v1/vms/{name}/disks/{disk}/copy":   {id: "copyDisk", in: api.DiskName{}, out: api.Disk{}},
	"POST /v1/vms/{name}/disks/{disk}/check":  {id: "checkImage", in: binaryData, out: api.ImageCheck{}, query: "size"},
	"PUT /v1/vms/{name}/disks/{disk}/content": {id: "importDisk", in: binaryData, out: api.Disk{}, query: "as-is sector_bytes"},
	"GET /v1/vms/{name}/disks/{disk}/content": {id: "exportDisk", out: binaryData},
	"GET /v1/vms/{name}/disks/{disk}/sums":    {id: "getDiskSums", out: api.DiskSums{}, query: "from"},
	"PUT /v1/vms/{name}/disks/{disk}/rest":    {id: "resumeImport", in: binaryData, out: api.Disk{}, query: "from"},
	"GET /v1/import":                          {id: "openImport", upgrade: "websocket"},

	"GET /v1/jobs":                                      {id: "listJobs", out: []api.Job{}},
	"DELETE /v1/jobs/{id}":                              {id: "cancelJob", out: api.Job{}},
	"GET /v1/vms/{name}/stream":                         {id: "readVM", out: binaryData, query: "mark rate"},
	"PUT /v1/vms/{name}/stream":                         {id: "writeVM", in: binaryData, out: api.Job{}, query: "replace"},
	"GET /v1/backups":                                   {id: "listVMBackups", out: api.VMBackups{}, query: "vm"},
	"POST /v1/vms/{name}/backups":                       {id: "backUpVM", in: api.BackupRequest{}, out: api.Job{}},
	"POST /v1/backups/verify":                           {id: "verifyBackups", in: api.VerifyRequest{}, out: api.Job{}},
	"POST /v1/backups/restore":                          {id: "restoreVM", in: api.RestoreRequest{}, out: api.Job{}},
	"POST /v1/vms/{name}/clone":                         {id: "cloneVM", in: api.CloneRequest{}, out: api.Job{}},
	"GET /v1/vms/{name}/snapshots":                      {id: "listSnapshots", out: []api.Snapshot{}},
	"POST /v1/vms/{name}/snapshots":                     {id: "takeSnapshot", in: api.SnapshotRequest{}, out: api.Job{}},
	"DELETE /v1/vms/{name}/snapshots/{snapshot}":        {id: "deleteSnapshot", out: nothing{}},
	"POST /v1/vms/{name}/snapshots/{snapshot}/rollback": {id: "rollBack", out: api.Job{}},

	"GET /v1/users":           {id: "listUsers", out: []api.User{}},
	"POST /v1/users":          {id: "addUser", in: api.User{}, out: api.User{}},
	"DELETE /v1/users/{name}": {id: "removeUser", out: api.UserRemoved{}},

	"GET /v1/update":          {id: "getUpdate", out: api.Update{}},
	"PUT /v1/update":          {id: "sendUpdate", in: binaryData, out: api.Update{}, query: "again"},
	"POST /v1/update/try":     {id: "tryUpdate", out: api.Update{}},
	"POST /v1/update/restart": {id: "restartHost", out: api.Update{}, query: "force"},
	"PUT /v1/update/schedule": {id: "scheduleUpdates", in: updateSchedule{}, out: api.Update{}},
	"GET /v1/logs":            {id: "getLogs", out: ndjson{api.LogLine{}}, query: "since program last follow"},
	"GET /v1/logs/panics":     {id: "listPanics", out: []api.Panic{}},
	"GET /v1/logs/check":      {id: "checkLogs", out: []api.Finding{}},
	"GET /v1/clock":           {id: "getClock", out: api.Clock{}},
	"GET /v1/clock/check":     {id: "checkClock", out: []api.Finding{}},
	"GET /v1/netcfg/check":    {id: "checkNetwork", out: []api.Finding{}, text: "what the network's configuration adds to the host's check"},
	"GET /v1/backup":          {id: "getBackup", out: media("application/x-tar")},
	"PUT /v1/backup":          {id: "restoreBackup", in: media("application/x-tar"), out: api.Backup{}},
	"POST /v1/backup/sealed":  {id: "getSealedBackup", in: sealRequest{}, out: binaryData},
	"POST /v1/backup/restore": {id: "restoreSealedBackup", in: form{}, out: api.Backup{}},
	"GET /v1/install":         {id: "listHostDisks", out: []api.HostDisk{}},
	"POST /v1/install/{disk}": {id: "install", out: nothing{}},
	"GET /v1/hosttest":        {id: "getHostTest", out: api.HostTest{}},
	"POST /v1/hosttest":       {id: "beginHostTest", in: hostTestRequest{}, out: api.HostTest{}},
	"DELETE /v1/hosttest":     {id: "endHostTest", out: api.HostTest{}},
	"GET /v1/netboot":         {id: "getNetboot", out: api.Netboot{}},
	"POST /v1/netboot":        {id: "beginNetboot", in: netbootRequest{}, out: api.Netboot{}},
	"DELETE /v1/netboot":      {id: "endNetboot", out: api.Netboot{}},
}

// queryParameters have a value of their type, and a description.
var queryParameters = map[string]struct {
	of       any
	text     string
	required bool
}{
	"host":    {"", "The name of the host that is meant, which may be the partner. Default: the host that is asked.", false},
	"dry_run": {false, "Only check the change, and say what it would do.", false},
	"alone":   {false, "The partner keeps its own values of the fields that belong to the pair.", false},
	"since":   {"", "Only from this time on, in RFC 3339.", false},
	"vm":      {"", "Only of this VM.", false},
	"pair":    {false, "Also the partner's, if it answers.", false},
	"user":    {"", "Only of this user.", false},
	"span":    {"", "hour (the default), day or month.", false},
	"for":     {"", "For how long, such as 60s.", true},
	"size":    {0, "The image's size in bytes, or -1 if it isn't known.", true},
	"as-is":   {false, "Take any file, also one that isn't a raw image.", false},
	"from":    {0, "The offset in bytes.", true},
	"again":   {0, "1 retries a bundle that has failed before.", false},
	"force":   {0, "With 1, a restart waits for no VM, and a drain also moves VMs to a worse host.", false},
	"program": {"", "Only of this program, such as hvd or kernel.", false},
	"last":    {0, "Only so many of the newest.", false},
	"follow":  {0, "1 keeps sending new lines.", false},
	"mark":    {"", "The mark of an earlier stream: what hasn't changed since may be left out.", false},
	"rate":    {0, "The rate limit in MiB/s, or 0 for none. Default: 100.", false},
	"replace": {false, "Take the place of the stopped VM of that name.", false},

	"sector_bytes": {0, "The image's sector size, 512 or 4096. Default: its GPT's, else the disk's.", false},
}

// The bodies that have no exported type follow.

// apiError says why a request wasn't carried out.
type apiError struct {
	Line string `json:"error"`  // one line, for people
	Code string `json:"reason"` // for programs; reasons.md of the manual lists them
	// HostKey is the fingerprint that an SFTP server has shown, if its key is the reason.
	HostKey string `json:"host_key,omitempty"`
}

// hostSettings are the fields of host.json, and the host's credentials. Answers lack the secrets.
type hostSettings struct {
	hostcfg.Config
	Alerts      *hostcfg.Alerts `json:"alerts,omitempty"`
	Backup      *hostcfg.Backup `json:"backup,omitempty"`
	Password    string          `json:"password,omitempty"`    // of the web UI
	UpdateKey   string          `json:"update_key,omitempty"`  // the text of root.pub
	Certificate string          `json:"certificate,omitempty"` // for browsers, as PEM: the chain and the key
}

// loginRequest opens a session.
type loginRequest struct {
	Password string `json:"password"` // the host's password, or a user's token
}

// pairRequest pairs the host.
type pairRequest struct {
	Code string `json:"code,omitempty" example:"\"1234-5678\""` // what the other host shows; without it, this host shows one
}

// updateSchedule says where and when the host looks for updates.
type updateSchedule struct {
	URL string `json:"url,omitempty" example:"\"http://192.0.2.9/duet.gaf\""`
	At  string `json:"at,omitempty" example:"\"Sun 03:00\""`
}

// sealRequest asks for an encrypted backup.
type sealRequest struct {
	Passphrase string `json:"passphrase"`
}

// hostTestRequest begins the host's test.
type hostTestRequest struct {
	Seconds int `json:"seconds,omitempty"` // how long it takes; default: an hour
}

// netbootRequest lets new servers boot from this host.
type netbootRequest struct {
	LAN bool `json:"lan,omitempty"` // on the management network, and not on the direct cable
}
