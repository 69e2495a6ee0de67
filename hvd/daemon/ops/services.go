package ops

import (
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
)

// Updates, backup and new servers.
var (
	_ = service("services", Op{
		ID: "getUpdate", Route: "GET /v1/update", Role: viewer, Out: api.Update{},
		Text: "the running release, and the progress of an update",
	})
	_ = service("services", Op{
		ID: "sendUpdate", Route: "PUT /v1/update", Role: operator, Action: admit.ReceiveUpdate,
		Audit: "upload an update", Query: "again", In: Binary, Out: api.Update{},
		Text: "uploads a bundle, `duet.gaf`, without running it",
	})
	_ = service("services", Op{
		ID: "tryUpdate", Route: "POST /v1/update/try", Role: operator, Action: admit.TryUpdate,
		Audit: "restart the host with an update", Out: api.Update{},
		Text: "restarts the host with it; it rolls back if the trial fails",
	})
	_ = service("services", Op{
		ID: "restartHost", Route: "POST /v1/update/restart", Role: operator, Action: admit.RestartHost,
		Audit: "restart the host", Query: "force", Out: api.Update{}, Text: "restarts the host with its present release",
	})
	_ = service("services", Op{
		ID: "scheduleUpdates", Route: "PUT /v1/update/schedule", Role: operator, Action: admit.Always,
		Audit: "change the schedule of updates", In: updateSchedule{}, Out: api.Update{},
		Text: "`{\"url\": \"http://192.0.2.9/duet.gaf\", \"at\": \"Sun 03:00\"}` schedules updates; an empty body ends that",
	})
	_ = service("services", Op{
		ID: "getBackup", Route: "GET /v1/backup", Role: operator, Audit: "back up the host", Out: Media("application/x-tar"),
		Text: "the host's configuration and keys, as a tar file that is **not encrypted**",
	})
	_ = service("services", Op{
		ID: "restoreBackup", Route: "PUT /v1/backup", Role: operator, Action: admit.RestoreHost,
		Audit: "restore a backup", In: Media("application/x-tar"), Out: api.Backup{},
		Text: "restores such a file, and restarts the host",
	})
	_ = service("services", Op{
		ID: "getSealedBackup", Route: "POST /v1/backup/sealed", Role: operator, Action: admit.Always,
		Audit: "back up the host", In: sealRequest{}, Out: Binary,
		Text: "`{\"passphrase\": \"...\"}` returns an encrypted backup, for `duet host restore`",
	})
	_ = service("services", Op{
		ID: "restoreSealedBackup", Route: "POST /v1/backup/restore", Role: operator, Action: admit.RestoreHost,
		Audit: "restore a backup", In: Form{}, Out: api.Backup{},
		Text: "restores one, from a form with `backup` and `passphrase`",
	})
	_ = service("services", Op{
		ID: "listHostDisks", Route: "GET /v1/install", Role: viewer, Out: []api.HostDisk{},
		Text: "the local disks that the system can be installed on",
	})
	_ = service("services", Op{
		ID: "install", Route: "POST /v1/install/{disk}", Role: operator, Action: admit.Always,
		Audit: "install the host's system on {disk}", Out: struct{}{}, Text: "erases that disk, and installs the system on it",
	})
	_ = service("services", Op{
		ID: "beginHostTest", Route: "POST /v1/hosttest", Role: operator, Action: admit.TestHost,
		Audit: "test the host", In: hostTestRequest{}, Out: api.HostTest{}, Text: "starts the [hardware test](processors.md)",
	})
	_ = service("services", Op{
		ID: "getHostTest", Route: "GET /v1/hosttest", Role: viewer, Out: api.HostTest{}, Text: "its progress and `results`",
	})
	_ = service("services", Op{
		ID: "endHostTest", Route: "DELETE /v1/hosttest", Role: operator, Action: admit.Always,
		Audit: "stop the test of the host", Out: api.HostTest{}, Text: "stops it",
	})
	MeasureSpeed = declare[func(_ ctx, part string) (api.Finding, error)]("services", Op{
		ID: "measureSpeed", Route: "POST /v1/host/speed/{part}", Role: operator, Audit: "measure the speed of the {part}",
		Action: admit.Always,
		Text:   "measures the `link` or the `volume` for a few seconds",
	})
	_ = service("services", Op{
		ID: "beginNetboot", Route: "POST /v1/netboot", Role: operator, Action: admit.Always,
		Audit: "enable network boot for new servers", In: netbootRequest{}, Out: api.Netboot{},
		Text: "lets new servers network-boot from this host for 15 minutes",
	})
	_ = service("services", Op{
		ID: "getNetboot", Route: "GET /v1/netboot", Role: viewer, Out: api.Netboot{},
		Text: "the servers that are network-booting from this host",
	})
	_ = service("services", Op{
		ID: "endNetboot", Route: "DELETE /v1/netboot", Role: operator, Action: admit.Always,
		Audit: "disable network boot for new servers", Out: api.Netboot{}, Text: "ends network boot",
	})
)
