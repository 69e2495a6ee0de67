package volume

import (
	"errors"
	"strings"
	"testing"
)

// TestCPUsChange: older releases can read the volume again once no VM has checkpoints.
func TestCPUsChange(t *testing.T) {
	v := open(t, newMemory(t, 512).Session("a"))
	was, err := v.create(t.Context(), vm("db", 20))
	must(t, err)
	redefine := func(to Definition) (Definition, error) {
		return v.Redefine(t.Context(), "db", "", func(d Definition) (Definition, error) {
			d.CPUs, d.Protection, d.Output = to.CPUs, to.Protection, to.Output
			return d, nil
		})
	}
	for _, c := range []struct {
		fields  string
		cpus    int
		version uint32 // 5: with checkpoints
		refusal string
	}{
		{fields: `"cpus": 8`, cpus: 8, version: 5},
		{fields: `"cpus": 1, "protection": " Lockstep"`, cpus: 1, version: 1},
		{fields: `"cpus": 1, "protection": "CHECKPOINTS "`, cpus: 1, version: 5},
		{fields: `"cpus": 2, "protection": "checkpoints"`, cpus: 2, version: 5},
		{fields: `"cpus": 9`, refusal: "cpus 9: expected 1 to 8"},
		{fields: `"cpus": 0`, refusal: "cpus 0: expected 1 to 8"},
		{fields: `"cpu": "4"`, refusal: "set cpus=4"},
		{fields: `"cpus": 2, "cpu": "Basic"`, refusal: "cpu=basic is only for lockstep"},
		{fields: `"cpus": -1`, refusal: "cpus -1: expected 1 to 8"},
		{fields: `"protection": "replay"`, refusal: `expected "lockstep" or "checkpoints"`},
		{fields: `"cpus": 2, "protection": "lockstep"`, refusal: "lockstep works with one processor"},
		{fields: `"cpus": 2, "output": "received"`, refusal: "output=received is only for lockstep"},
		{fields: `"cpus": 1`, cpus: 1, version: 1},
	} {
		parsed, err := withFields("db", c.fields)
		if c.refusal != "" {
			if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), c.refusal) {
				t.Errorf("%s: %v", c.fields, err)
			}
			continue
		}
		must(t, err)
		d, err := redefine(parsed)
		must(t, err)
		stored, err := v.Definition(t.Context(), "db")
		must(t, err)
		if stored.Processors() != c.cpus || stored.Checkpoints() != (c.version == 5) || slotVersion(t, v) != c.version || d.Hardware() == was.Hardware() {
			t.Errorf("%s is stored as %+v, in version %d", c.fields, stored, slotVersion(t, v))
		}
		was = d
	}
	// The volume refuses these by itself, too: not every definition is parsed.
	for refusal, c := range map[string]Definition{
		"cpus 9: expected 1 to 8":              {CPUs: 9},
		"cpus -1: expected 1 to 8":             {CPUs: -1},
		`expected "lockstep" or "checkpoints"`: {Protection: "replay"},
		"lockstep works with one processor":    {CPUs: 2, Protection: ProtectionLockstep},
		"output=received is only for lockstep": {CPUs: 2, Output: OutputReceived},
	} {
		if _, err := redefine(c); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), refusal) {
			t.Errorf("%v, want %q", err, refusal)
		}
	}
}
