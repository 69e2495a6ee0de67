package api

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"time"
)

// ConfirmWithin is how long a change of network or storage lasts without a confirmation.
const ConfirmWithin = 2 * time.Minute

// Settings are a host's host.json, its credentials, and what a change of them still waits for.
type Settings struct {
	Host string `json:"host"`
	// Fields is host.json with what pairing added, "update_key", "alerts", "backup" and "proxy".
	// Secrets are left out.
	Fields json.RawMessage `json:"fields"`
	// Secrets name the secrets that a user has set: "password", "token", "certificate",
	// "volume.secret", "volume.target_secret", "ups.password", "alerts.mail.password",
	// "alerts.webhook.url", "alerts.heartbeat.url", "backup.password", "backup.ssh_key",
	// "backup.secret_key", "proxy.password".
	Secrets []string `json:"secrets"`
	// Shared name the fields that belong to the pair: a change on one host applies to both.
	Shared []string `json:"shared"`
	// Ports are the host's network interfaces, and Addresses those of its API.
	Ports     []NetworkPort `json:"ports"`
	Addresses []string      `json:"addresses"`

	// Changed name the fields that the request has changed, or would change in a dry run.
	Changed []string `json:"changed,omitempty"`
	// Restart name the fields that apply from the host's next restart on.
	Restart []string `json:"restart,omitempty"`
	// Waits names the long work after which the host applies such fields by itself, in one line.
	// They aren't in Restart then.
	Waits string `json:"waits,omitempty"`
	// Unconfirmed is the change that is undone unless it is confirmed.
	Unconfirmed *Unconfirmed `json:"unconfirmed,omitempty"`
	// Undone says, in one line, that the last change was undone.
	Undone string `json:"undone,omitempty"`
	// Note says, in one line, what else the user should know, such as that the partner is off and
	// gets the change later.
	Note string `json:"note,omitempty"`
	// VolumeNote is one line about a new volume that is outdated, or that couldn't be compared.
	VolumeNote string `json:"volume_note,omitempty"`
	// Warning is set if the new password is a common one. A browser's request is refused instead.
	Warning string `json:"warning,omitempty"`
}

// Unconfirmed is a change of network or storage on trial.
type Unconfirmed struct {
	Fields []string `json:"fields"`
	// SecondsLeft is the time until it is undone; nil: that time begins with the next restart.
	SecondsLeft *int `json:"seconds_left,omitempty"`
}

// NetworkPort is one of a host's network interfaces.
type NetworkPort struct {
	Name    string `json:"name"`
	MAC     string `json:"mac"`
	Carrier bool   `json:"carrier"`
	Use     string `json:"use,omitempty"` // "management", "direct", "storage", or empty
}

// SettingsChange says how ChangeSettings applies a patch.
type SettingsChange struct {
	Host   string // the host's name; empty: the one that is asked
	DryRun bool   // check it, and say what would happen
	Alone  bool   // the partner keeps its own values of the fields that belong to the pair
}

func settingsPath(rest string, how SettingsChange) string {
	q := url.Values{}
	if how.Host != "" {
		q.Set("host", how.Host)
	}
	if how.DryRun {
		q.Set("dry_run", "true")
	}
	if how.Alone {
		q.Set("alone", "true")
	}
	return "/v1/host/settings" + rest + "?" + q.Encode()
}

// Settings returns those of the host with that name, which may be the partner; with "", those of
// the host that is asked.
func (c *Client) Settings(ctx context.Context, host string) (s Settings, err error) {
	return s, c.call(ctx, http.MethodGet, settingsPath("", SettingsChange{Host: host}), nil, &s)
}

// ChangeSettings applies a JSON merge patch (RFC 7396) to host.json. More fields may be in it:
// "password", "update_key" (the text of root.pub), "certificate" (PEM: chain and key), "alerts",
// "backup" and "proxy".
func (c *Client) ChangeSettings(ctx context.Context, patch json.RawMessage, how SettingsChange) (s Settings, err error) {
	return s, c.call(ctx, http.MethodPatch, settingsPath("", how), patch, &s)
}

// ConfirmSettings keeps the unconfirmed change. It is refused while the host lacks its volume.
func (c *Client) ConfirmSettings(ctx context.Context, host string) (s Settings, err error) {
	return s, c.call(ctx, http.MethodPost, settingsPath("/confirm", SettingsChange{Host: host}), nil, &s)
}

// UndoSettings undoes the unconfirmed change now.
func (c *Client) UndoSettings(ctx context.Context, host string) (s Settings, err error) {
	return s, c.call(ctx, http.MethodPost, settingsPath("/undo", SettingsChange{Host: host}), nil, &s)
}

// RestartHost restarts the host with that name, which may be the partner, after its VMs have left.
func (c *Client) RestartHost(ctx context.Context, host string) (s Settings, err error) {
	return s, c.call(ctx, http.MethodPost, settingsPath("/restart", SettingsChange{Host: host}), nil, &s)
}
