package api

import (
	"context"
	"net/http"
	"strings"
	"time"
)

// Alerts are the pair's alerts, and the channels by which they are sent.
type Alerts struct {
	Active   []Alert        `json:"active"`
	Resolved []Alert        `json:"resolved"` // the most recent ones, newest first
	Channels []AlertChannel `json:"channels"`
}

// Alert is a problem that the owner is told of.
type Alert struct {
	// Key identifies the problem on both hosts, such as "vm-unprotected/db".
	Key      string     `json:"key"`
	Reason   Reason     `json:"reason"`
	Severity string     `json:"severity"` // StateWarning or StateFailed
	Host     string     `json:"host,omitempty"`
	VM       string     `json:"vm,omitempty"`
	Text     string     `json:"text"`
	Fix      string     `json:"fix,omitempty"`
	Since    time.Time  `json:"since"`
	Until    *time.Time `json:"until,omitempty"` // nil: it lasts
	// Console has the last lines of a crashed guest's console.
	Console string `json:"console,omitempty"`
}

// The reasons of alerts about VMs. An alert about a component has the component's reason.
const (
	AlertFailover      Reason = "failover"     // it lasts until the VM is protected again
	AlertVMRestarted   Reason = "vm-restarted" // from its disks, after a failure; likewise
	AlertVMCrashed     Reason = "vm-crashed"   // its guest ended, and nobody asked for that; likewise
	AlertVMDown        Reason = "vm-down"
	AlertVMUnprotected Reason = "vm-unprotected"
)

// AlertChannel is a configured destination, and how one host's delivery to it goes.
type AlertChannel struct {
	Host   string `json:"host"`
	Kind   string `json:"kind"`   // "mail", "webhook", "syslog" or "heartbeat"
	Target string `json:"target"` // without secrets
	// Error is why the last attempt failed; empty: it succeeded, or there was none.
	Error     string     `json:"error,omitempty"`
	Delivered *time.Time `json:"delivered,omitempty"` // the last success
	Queued    int        `json:"queued,omitempty"`    // alerts that wait to be sent
}

// Alerts returns the active and the recently resolved alerts.
func (c *Client) Alerts(ctx context.Context) (a Alerts, err error) {
	return a, c.call(ctx, http.MethodGet, "/v1/alerts", nil, &a)
}

// TestAlerts sends a test message from both hosts through each channel, and returns the results.
func (c *Client) TestAlerts(ctx context.Context) (list []AlertChannel, err error) {
	return list, c.call(ctx, http.MethodPost, "/v1/alerts/test", []byte("{}"), &list)
}

// Acknowledged is the result of an acknowledgement.
type Acknowledged struct {
	Any bool `json:"any"` // an alert was waiting for it
}

// AcknowledgeAlerts ends the alert that only a person can end: that writes may have been lost.
func (c *Client) AcknowledgeAlerts(ctx context.Context) (a Acknowledged, err error) {
	return a, c.call(ctx, http.MethodPost, "/v1/alerts/acknowledge", []byte("{}"), &a)
}

// ConsoleLines splits the text of a guest's console into at most 24 lines that are safe to print.
func ConsoleLines(console string) []string {
	lines := strings.FieldsFunc(console, func(r rune) bool { return r == '\n' })
	lines = lines[max(0, len(lines)-24):]
	for i, line := range lines {
		lines[i] = OneLine(line)
	}
	return lines
}
