package main

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/ops/opstest"
	"github.com/duet-ft/duet/hvd/daemon/server"
	"github.com/duet-ft/duet/hvd/hostkey"
)

type fixedAlerts api.Alerts

func (a fixedAlerts) List(context.Context) (api.Alerts, error)         { return api.Alerts(a), nil }
func (a fixedAlerts) Test(context.Context) ([]api.AlertChannel, error) { return a.Channels, nil }

func TestAlertCommands(t *testing.T) {
	at := time.Unix(2e9, 0).UTC()
	works := fixedAlerts{Channels: []api.AlertChannel{{Host: "a", Kind: "mail", Target: "it@example.org", Delivered: &at}}}
	fails := fixedAlerts{
		Active:   []api.Alert{{Severity: api.StateFailed, Text: "VM db\x1b[2J\nis down", Fix: "Start it", Since: at}},
		Resolved: []api.Alert{{Text: "The cable is down", Since: at, Until: &at}},
		Channels: []api.AlertChannel{works.Channels[0], {Host: "b", Kind: "mail", Error: "535 wrong\r\npassword", Queued: 2}},
	}
	for _, c := range []struct {
		alerts      fixedAlerts
		line        string
		says, lacks string
		json        any
		fails       bool
	}{
		{line: "alert list", says: "alerts are sent nowhere"},
		{alerts: works, line: "alert list", says: "no active alerts"},
		{alerts: fails, line: "alert list", says: "VM db [2J is down\n", lacks: "cable"},
		{alerts: fails, line: "alert list", says: "failed: 535 wrong  password; 2 queued"},
		{alerts: fails, line: "alert list --all", says: "The cable is down"},
		{alerts: fails, line: "alert list --json", json: new(api.Alerts(fails))},
		{alerts: works, line: "alert acknowledge", says: "nothing to acknowledge"},
		{alerts: fails, line: "alert acknowledge", says: "acknowledged;"},
		{alerts: works, line: "alert test", says: "sent at", lacks: "host a wasn't tested"},
		{alerts: fails, line: "alert test", says: "failed: 535", fails: true},
		{alerts: fails, line: "alert test --json", json: &fails.Channels, fails: true},
	} {
		l := must(net.Listen("tcp", "127.0.0.1:0"))
		go server.Serve(t.Context(), l, server.Config{
			Certificate: must(hostkey.Certificate(hostkey.New())), Token: "tok", Operations: opstest.Table(&host{}, c.alerts), Log: func(string) {},
		})
		var out, notes bytes.Buffer
		err := run(t.Context(), append(strings.Fields(c.line), "--host", l.Addr().String(), "--token", "tok"), nil, &out, &notes)
		if all := out.String() + notes.String(); (err != nil) != c.fails || !strings.Contains(all, c.says) || c.lacks != "" && strings.Contains(all, c.lacks) {
			t.Errorf("duet %s: %v\n%s", c.line, err, all)
		}
		if c.json != nil {
			got := reflect.New(reflect.TypeOf(c.json).Elem()).Interface()
			if err := json.Unmarshal(out.Bytes(), got); err != nil || !reflect.DeepEqual(got, c.json) {
				t.Errorf("duet %s: %v\n%s", c.line, err, &out)
			}
		}
	}
}

func (a fixedAlerts) Acknowledge(context.Context) (api.Acknowledged, error) {
	return api.Acknowledged{Any: len(a.Active) > 0}, nil
}

func TestRecipientWithComma(t *testing.T) {
	want := []string{`"Lee, Ann" <ann@example.org>`, "it@example.org"}
	if got, err := settingValue("alerts.mail.to", strings.Join(want, ",")); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%q, %v", got, err)
	}
}

type hostWithStatus struct {
	*host
	status api.Status
}

func (h hostWithStatus) Status(context.Context) api.Status { return h.status }

// serveStatus starts a host that has this status and the token "tok", and returns its address.
func serveStatus(t *testing.T, s api.Status) string {
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	go server.Serve(t.Context(), l, server.Config{
		Certificate: must(hostkey.Certificate(hostkey.New())), Token: "tok", Operations: opstest.Table(hostWithStatus{&host{}, s}), Log: func(string) {},
	})
	return l.Addr().String()
}

// withoutAlerts is the status of a healthy pair that has no channel for alerts.
var withoutAlerts = api.Status{Grade: api.Fine, NoAlerts: true}

func TestStatusWithoutAlerts(t *testing.T) {
	address := serveStatus(t, withoutAlerts)
	_, screen := openTerminal(t)
	for out, told := range map[io.Writer]bool{screen: true, io.Discard: false} {
		var notes bytes.Buffer
		err := run(t.Context(), []string{"status", "--host", address, "--token", "tok"}, nil, out, &notes)
		if err != nil || strings.Contains(notes.String(), noAlerts) != told {
			t.Errorf("at a terminal: %v; %v, %q", told, err, &notes)
		}
	}
}
