package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/appliance/agent/wire"
	"github.com/duet-ft/duet/hvd/api"
)

// answers are the commands that show something, and the type of what they print with --json. Those whose value is a line each
// may have several.
var answers = map[string]struct {
	line  string
	value any
	many  bool
}{
	"status":           {"status", api.Status{}, false},
	"vms":              {"vms", []api.VM{}, false},
	"vm":               {"vm db", api.VM{}, false},
	"disks":            {"disks web", []api.Disk{}, false},
	"events":           {"events db", api.Event{}, true},
	"outages":          {"outages", []api.Outage{}, false},
	"audit":            {"audit", api.AuditLog{}, false},
	"create":           {"vm create db --disk 1G", api.VM{}, false},
	"users":            {"users", []api.User{}, false},
	"host":             {"host", api.Host{}, false},
	"agent":            {"agent db info", wire.Info{}, false},
	"host pair":        {"host pair", api.Host{}, false},
	"host clock":       {"host clock", api.Clock{}, false},
	"host install":     {"host install", []api.HostDisk{}, false},
	"host invite":      {"host invite show", api.Netboot{}, false},
	"host check":       {"host check", []api.Finding{}, false},
	"host test":        {"host test --out /dev/null", api.HostTest{}, false},
	"volume check":     {"volume check", api.Report{}, false},
	"update":           {"update", api.Update{}, false},
	"logs":             {"logs", api.LogLine{}, true},
	"vm apply":         {"vm apply db", api.Job{}, false},
	"vm backup":        {"vm backup db", api.Job{}, false},
	"vm restore":       {"vm restore db --name db2", api.Job{}, false},
	"vm snapshot":      {"vm snapshot db", api.Job{}, false},
	"vm snapshot list": {"vm snapshot list db", []api.Snapshot{}, false},
	"vm rollback":      {"vm rollback db monday", api.Job{}, false},
	"vm clone":         {"vm clone db db2", api.Job{}, false},
	"backup list":      {"backup list", api.VMBackups{}, false},
	"backup verify":    {"backup verify", api.Job{}, false},
	"backup delete":    {"backup delete db --all", api.Job{}, false},
	"job list":         {"job list", []api.Job{}, false},
	"job cancel":       {"job cancel long", api.Job{}, false},
	"logs --panics":    {"logs --panics", []api.Panic{}, false},
}

// testedElsewhere reports whether a command's --json needs more than this test's host has.
func testedElsewhere(name string) bool {
	return slices.Contains([]string{"user add", "user require-totp", "pair list", "pair shutdown", "host shutdown"}, name) ||
		slices.ContainsFunc(slices.Concat(settingsCommands(), mirrorCommands(), alertCommands(), metricsCommands()), func(c command) bool { return c.name == name })
}

// TestJSON has every command that shows something print what the API answered, with --json before the command and behind it.
func TestJSON(t *testing.T) {
	for _, c := range commands() {
		if _, ok := answers[cmp.Or(c.old, c.name)]; !ok && c.json && !testedElsewhere(c.name) {
			t.Errorf("duet %s has --json, and no test of it", c.name)
		}
	}
	s := serve(t, &host{broken: true})
	for name, a := range answers {
		words := strings.Fields(a.line)
		var first string
		for _, args := range [][]string{append([]string{"--json"}, words...), append(words[:len(words):len(words)], "--json"), append(words[:len(words):len(words)], "--json=true")} {
			var out bytes.Buffer
			err := run(context.Background(), append(s.flags(), args...), nil, &out, io.Discard)
			if failed := name == "status" || name == "host check" || name == "volume check"; failed != (err != nil) {
				t.Errorf("%q: %v", args, err)
			}
			if first == "" {
				first = out.String()
			}
			if out.String() != first {
				t.Errorf("%q prints something else than with --json in front", args)
			}
			d := json.NewDecoder(&out)
			d.DisallowUnknownFields()
			n := 0
			for ; d.More(); n++ {
				v := reflect.New(reflect.TypeOf(a.value))
				if err := d.Decode(v.Interface()); err != nil || v.Elem().IsZero() {
					t.Errorf("%q: %v, %+v", args, err, v)
					break
				}
			}
			if n == 0 || n > 1 && !a.many {
				t.Errorf("%q prints %d values", args, n)
			}
		}
	}
	for _, line := range []string{"start db", "agent db ping", "update x.gaf", "host install sda"} {
		if err := run(context.Background(), append(append(s.flags(), "--json"), strings.Fields(line)...), nil, io.Discard, io.Discard); !errors.Is(err, errUsage) {
			t.Errorf("duet %s takes --json, and shows nothing: %v", line, err)
		}
	}
}
