package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/diskimage/ovf"
)

func TestImportedCPUs(t *testing.T) {
	large := api.Host{MaxCPUs: 8, MaxCPUsWhy: "a VM has at most 8"}
	for _, c := range []struct {
		had        int
		host       api.Host
		args       string
		cpus, note string
	}{
		{4, large, "", "4", "protected by checkpoints"},
		{12, large, "", "8", "had 12 processors, and has 8 here: a VM has at most 8"},
		{4, api.Host{}, "", "<nil>", "has 1 here: this host's release"},
		{4, large, "protection=Lockstep", "<nil>", "has 1 here: protection=lockstep"},
		{4, large, "output=received", "<nil>", "has 1 here: output=received"},
		{4, large, "cpus=2", "2", ""},
		{4, large, "cpus=", "<nil>", ""},
		{1, large, "", "<nil>", ""},
	} {
		w, err := parseWishes(strings.Fields(c.args))
		if err != nil {
			t.Fatal(err)
		}
		p, err := w.plan(ovf.Machine{Processors: c.had}, c.host, "db.ova")
		if err != nil {
			t.Fatal(err)
		}
		notes := strings.Join(p.Notes[2:], "\n") // after those on memory and MAC address
		if got := fmt.Sprint(p.Definition()["cpus"]); got != c.cpus || !strings.Contains(notes, c.note) || (notes == "") != (c.note == "") {
			t.Errorf("%d processors, %q: cpus %s, notes %q", c.had, c.args, got, notes)
		}
	}
}
