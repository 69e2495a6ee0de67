package ops

import (
	"encoding/json"
	"net/http"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// Hosts and settings.
var (
	GetHost = declare[func(ctx) api.Host]("hosts", Op{
		ID: "getHost", Route: "GET /v1/host", Role: viewer, Text: "the host's details",
	})
	CheckHost = declare[func(ctx) []api.Finding]("hosts", Op{
		ID: "checkHost", Route: "GET /v1/host/check", Role: viewer, Text: "the health check of its hardware, network and storage",
	})
	_ = service("hosts", Op{
		ID: "checkLogs", Route: "GET /v1/logs/check", Role: viewer, Out: []api.Finding{},
		Text: "the part of the health check that covers logging",
	})
	_ = service("hosts", Op{
		ID: "checkClock", Route: "GET /v1/clock/check", Role: viewer, Out: []api.Finding{},
		Text: "the part of the health check that covers the clock",
	})
	DrainHost = declare[func(_ ctx, host string, force bool) (api.Host, error)]("hosts", Op{
		ID: "drainHost", Route: "POST /v1/host/drain", Role: operator, Audit: "drain the host",
		Query: "host force", Runs: AtNamedHost, Action: admit.Drain, AsksItself: true,
		Text: "enters maintenance mode: moves all VMs off the host. `stuck` lists those that can't leave",
	})
	UndrainHost = declare[func(_ ctx, host string) (api.Host, error)]("hosts", Op{
		ID: "undrainHost", Route: "POST /v1/host/undrain", Role: operator, Audit: "undrain the host", Action: admit.Undrain,
		Query: "host", Runs: AtNamedHost, Text: "exits maintenance mode",
	})
	RebootHost = declare[func(_ ctx, host string, force bool) (api.Update, error)]("hosts", Op{
		ID: "rebootHost", Route: "POST /v1/host/restart", Role: operator, Audit: "restart the host",
		Query: "host force", Runs: AtNamedHost, Action: admit.RestartHost, AsksItself: true,
		Text: "moves the VMs off either host, and restarts it",
	})
	Admit = declare[func(_ ctx, action string) (api.Admission, error)]("hosts", Op{
		ID: "admit", Route: "POST /v1/host/admit/{action}", Role: operator, Audit: Unrecorded, Action: admit.Always,
		Text: "asks whether an action such as `restart-host` is allowed, waits or is refused, as the updater does",
	})
	PairHost = declare[func(_ ctx, code string) (api.Host, error)]("hosts", Op{
		ID: "pairHost", Route: "POST /v1/host/pair", Role: operator, Audit: "pair the host", In: PairRequest{},
		Action: admit.Pair, AsksItself: true,
		Text: "`{\"code\": \"1234-5678\"}` pairs the host with the one that shows the code; `{}` shows one here",
	})
	UnpairHost = declare[func(ctx) (api.Host, error)]("hosts", Op{
		ID: "unpairHost", Route: "POST /v1/host/unpair", Role: operator, Audit: "unpair the host", Text: "removes the pairing",
		Action: admit.Unpair, AsksItself: true,
	})
	ShutDownHost = declare[func(_ ctx, host string, _ api.ShutdownRequest) (api.Shutdown, error)]("hosts", Op{
		ID: "shutDownHost", Route: "POST /v1/host/shutdown", Role: operator, Action: admit.ShutDownHost, AsksItself: true,
		Audit: "shut the host down", Query: "host", Runs: AtNamedHost,
		Text: "moves the VMs off the host, and [powers it off](power.md). `{\"force\": true}` shuts down those that can't leave",
	})
	ShutDownPair = declare[func(ctx, api.ShutdownRequest) (api.Shutdown, error)]("hosts", Op{
		ID: "shutDownPair", Route: "POST /v1/pair/shutdown", Role: operator, Audit: "shut both hosts down",
		Action: admit.ShutDownPair, AsksItself: true,
		Text: "shuts the guests down in reverse start order, and powers both hosts off. `{\"force\": true}` proceeds without the partner",
	})
	GetSettings = declare[func(_ ctx, host string) (api.Settings, error)]("hosts", Op{
		ID: "getSettings", Route: "GET /v1/host/settings", Role: operator,
		Audit: Unrecorded, Query: "host", Limit: changeLimit, Runs: AtNamedHost,
		Text: "the settings without secrets, and any change that waits for a restart or a confirmation",
	})
	ChangeSettings = declare[func(_ ctx, host string, dryRun, alone bool, patch json.RawMessage) (api.Settings, error)]("hosts", Op{
		ID: "changeSettings", Route: "PATCH /v1/host/settings", Role: operator, Action: admit.ChangeSettings,
		Audit: "change settings", Query: "host dry_run alone", In: MergePatch{HostSettings{}}, Runs: AtNamedHost,
		Text: "applies a JSON merge patch to `host.json`. It may also have `password`, `update_key`, `certificate`, `proxy`, `alerts` and `backup`",
	})
	ConfirmSettings = declare[func(_ ctx, host string) (api.Settings, error)]("hosts", Op{
		ID: "confirmSettings", Route: "POST /v1/host/settings/confirm", Role: operator, Action: admit.ChangeSettings,
		Audit: "confirm a change of settings", Query: "host", Runs: AtNamedHost,
		Text: "keeps a change of network or storage, which is otherwise undone after two minutes. Retry on 409 with `busy`",
	})
	UndoSettings = declare[func(_ ctx, host string) (api.Settings, error)]("hosts", Op{
		ID: "undoSettings", Route: "POST /v1/host/settings/undo", Role: operator, Action: admit.ChangeSettings,
		Audit: "undo a change of settings", Query: "host", Runs: AtNamedHost, Text: "undoes the unconfirmed change now",
	})
	RestartForSettings = declare[func(_ ctx, host string) (api.Settings, error)]("hosts", Op{
		ID: "restartForSettings", Route: "POST /v1/host/settings/restart", Role: operator,
		Action: admit.ApplySettings, AsksItself: true,
		Audit: "restart a host with new settings", Query: "host", Runs: AtNamedHost,
		Text: "applies settings that need a restart, after moving any VMs off the host",
	})
	GetVolume = declare[func(ctx) (api.Report, error)]("hosts", Op{
		ID: "getVolume", Route: "GET /v1/volume", Role: viewer, Limit: changeLimit,
		Text: "a report on the volume and its iSCSI target",
	})
	DiscoverUnits = declare[func(ctx, json.RawMessage) ([]api.Unit, error)]("hosts", Op{
		ID: "discoverUnits", Route: "POST /v1/volume/discover", Role: operator, Audit: Unrecorded, In: hostcfg.Volume{},
		Action: admit.Always,
		Text:   "lists a portal's LUNs. The body is `volume` of `host.json`, without `target` and `lun`",
	})
	CheckUnit = declare[func(ctx, json.RawMessage) (api.UnitCheck, error)]("hosts", Op{
		ID: "checkUnit", Route: "POST /v1/volume/check", Role: operator, Audit: Unrecorded, In: hostcfg.Volume{},
		Action: admit.Always,
		Text:   "checks whether a LUN suits a pair. The body is `volume` of `host.json`",
	})
	FormatUnit = declare[func(ctx, json.RawMessage) (api.UnitCheck, error)]("hosts", Op{
		ID: "formatUnit", Route: "POST /v1/volume/format", Role: operator, Audit: "format a volume", In: hostcfg.Volume{},
		Action: admit.Always,
		Text:   "formats an empty LUN, with the same body. Change the settings to use it",
	})
	ListUsers = declare[func(ctx) []api.User]("hosts", Op{
		ID: "listUsers", Route: "GET /v1/users", Role: operator, Audit: Unrecorded, Text: "the pair's [users](users.md)",
	})
	AddUser = declare[func(ctx, api.User) (api.User, error)]("hosts", Op{
		ID: "addUser", Route: "POST /v1/users", Role: operator, Audit: "add a user", Lenient: true, Action: admit.Always,
		Text: "`{\"name\": \"anna\", \"role\": \"viewer\"}` adds a user to both hosts, and returns its `token`. If the " +
			"partner doesn't have the user yet, `pending` says why",
	})
	RemoveUser = declare[func(_ ctx, name string) (api.UserRemoved, error)]("hosts", Op{
		ID: "removeUser", Route: "DELETE /v1/users/{name}", Role: operator, Audit: "remove user {name}", Action: admit.Always,
		Text: "removes a user from both hosts",
	})
	ResetAccount = declare[func(_ ctx, name string, _ api.AccountChange) (api.AccountChanged, error)]("hosts", Op{
		ID: "resetAccount", Route: "POST /v1/users/{name}/account", Role: operator, Audit: "reset user {name}", Action: admit.Always,
		Text: "resets a password or second factor",
	})
	GetLoginPolicy = declare[func(ctx) (api.LoginPolicy, error)]("hosts", Op{
		ID: "getLoginPolicy", Route: "GET /v1/login-policy", Role: viewer, Text: "whether the web UI requires a second factor",
	})
	SetLoginPolicy = declare[func(ctx, api.LoginPolicy) (api.LoginPolicy, error)]("hosts", Op{
		ID: "setLoginPolicy", Route: "POST /v1/login-policy", Role: operator, Audit: "change the login policy", Action: admit.Always,
		Text: "sets that for both hosts",
	})
	ChangeAccount = declare[func(ctx, api.AccountChange) (api.AccountChanged, error)]("hosts", Op{
		ID: "changeAccount", Route: "POST /v1/account", Role: viewer, Audit: "change own account", Action: admit.Always,
		Text: "changes your password or second factor",
	})
	NewTOTPKey = declare[func(ctx) (api.TOTPKey, error)]("hosts", Op{
		ID: "newTOTPKey", Route: "POST /v1/account/totp", Role: viewer, Audit: Unrecorded, Action: admit.Always,
		Text: "makes a key for a second factor",
	})
	AddLogin = declare[func(ctx, api.NewLogin) (api.User, error)]("hosts", Op{
		ID: "addLogin", Route: "POST /v1/account/logins", Role: viewer, Audit: "add a login", Action: admit.Always,
		Text: "makes a token with your role",
	})
	EndLogin = declare[func(_ ctx, name string) (api.UserRemoved, error)]("hosts", Op{
		ID: "endLogin", Route: "DELETE /v1/account/logins/{name}", Role: viewer, Audit: "end login {name}", Action: admit.Always,
		Text: "ends one of your logins",
	})
	_ = service("hosts", Op{
		ID: "checkNetwork", Route: "GET /v1/netcfg/check", Role: operator, Audit: "GET /v1/netcfg/check", Out: []api.Finding{},
		Text: "what the network's configuration adds to the host's check",
	})
	LogIn = declare[http.HandlerFunc]("hosts", Op{
		ID: "logIn", Route: "POST /v1/session", Role: Anybody, Audit: "log in", In: LoginRequest{}, Out: struct{}{},
		Action: admit.Always,
		Text:   "opens a session of the web UI, and sets its cookie",
	})
	LogOut = declare[http.HandlerFunc]("hosts", Op{
		ID: "logOut", Route: "DELETE /v1/session", Role: Anybody, Audit: Unrecorded, Out: struct{}{}, Text: "ends the session",
		Action: admit.Always,
	})
)
