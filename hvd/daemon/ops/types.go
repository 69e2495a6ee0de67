package ops

import (
	"context"
	"encoding/json"
	"io"
	"net"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/proxy"
)

type ctx = context.Context

// Action has a VM do something.
type Action = func(_ ctx, vm string) (api.Outcome, error)

// Consoles has a guest's console as a stream of hvd/api/console, and its last output.
type Consoles interface {
	Console(_ ctx, vm string) (net.Conn, error)
	ConsoleText(_ ctx, vm string) ([]byte, error)
}

// Importer makes a raw image, or any file as it is, a disk's content. size is -1 and sectorBytes 0
// if they aren't known.
type Importer interface {
	ImportDisk(_ ctx, vm, disk string, image io.Reader, size int64, sectorBytes int) (api.Disk, error)
	ImportAsIs(_ ctx, vm, disk string, file io.Reader, size int64, sectorBytes int) (api.Disk, error)
}

// Values for Op.In and Op.Out.
type (
	// Media is a body of that content type.
	Media string
	// MergePatch changes a value of a type (RFC 7396).
	MergePatch struct{ Of any }
	// Lines has one value of a type in each line.
	Lines struct{ Of any }
	// Form has a backup and its passphrase.
	Form struct{}
)

// Binary is a stream of bytes.
const Binary Media = "application/octet-stream"

// Parameters are those of queries, with a value of their type.
var Parameters = map[string]struct {
	Of       any
	Text     string
	Required bool
}{
	"host":    {"", "The name of the host that is meant, which may be the partner. Default: the host that is asked.", false},
	"dry_run": {false, "Only check the change, and say what it would do.", false},
	"alone":   {false, "The partner keeps its own values of the fields that belong to the pair.", false},
	"since":   {"", "Only from this time on, in RFC 3339.", false},
	"vm":      {"", "Only of this VM.", false},
	"pair":    {false, "Also the partner's, if it answers.", false},
	"fields":  {"", "Only of these fields, with commas between them.", false},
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
	"copy":    {"", "Read this host's disk of the mirror, also while the VM runs or the volume waits.", false},
	"replace": {false, "Take the place of the stopped VM of that name.", false},

	"sector_bytes": {0, "The image's sector size, 512 or 4096. Default: its GPT's, else the disk's.", false},

	"skip_unreadable": {false, "Send zeros for sectors that the volume can't read, and name them at the stream's end.", false},
	"all_disks":       {false, "Also send the disks that the VM's no_backup names.", false},
}

// HostSettings are the fields of host.json, and the host's credentials. Answers lack the secrets.
type HostSettings struct {
	hostcfg.Config
	Alerts      *hostcfg.Alerts `json:"alerts,omitempty"`
	Backup      *hostcfg.Backup `json:"backup,omitempty"`
	Password    string          `json:"password,omitempty"`    // of the web UI
	UpdateKey   string          `json:"update_key,omitempty"`  // the text of root.pub
	Certificate string          `json:"certificate,omitempty"` // for browsers, as PEM: the chain and the key
	// CertificatePassword opens a PFX file, which is sent as a PEM block of the type DER. It isn't stored.
	CertificatePassword string          `json:"certificate_password,omitempty"`
	Proxy               *proxy.Settings `json:"proxy,omitempty"`
}

// LoginRequest opens a session.
type LoginRequest struct {
	Password string `json:"password"` // the host's password, or a user's token; with a name, that user's password
	Name     string `json:"name,omitempty"`
	Code     string `json:"code,omitempty"` // of the user's second factor; if it is missing, the answer is 401
}

// PairRequest pairs the host.
type PairRequest struct {
	Code *string `json:"code,omitempty" example:"\"1234-5678\""` // what the other host shows; without it, this host shows one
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

// SettingsRequest is any of the operations on settings.
type SettingsRequest struct {
	Host   string          `json:"-"`      // empty: the one that is asked
	Action string          `json:"action"` // "get", "patch", "confirm", "undo" or "restart"
	Patch  json.RawMessage `json:"patch,omitempty"`
	DryRun bool            `json:"dry_run,omitempty"`
	Alone  bool            `json:"alone,omitempty"`
}

// RegisterSettings has configure carry out all of them.
func RegisterSettings(t Table, configure func(ctx, SettingsRequest) (api.Settings, error)) {
	for op, action := range map[*Op]string{GetSettings.Op: "get", ConfirmSettings.Op: "confirm", UndoSettings.Op: "undo", RestartForSettings.Op: "restart"} {
		t[op] = func(ctx ctx, host string) (api.Settings, error) {
			return configure(ctx, SettingsRequest{Host: host, Action: action})
		}
	}
	ChangeSettings.Register(t, func(ctx ctx, host string, dryRun, alone bool, patch json.RawMessage) (api.Settings, error) {
		return configure(ctx, SettingsRequest{host, "patch", patch, dryRun, alone})
	})
}
