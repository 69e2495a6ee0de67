package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
)

func (snapshots) Preview(_ context.Context, r api.PreviewRequest) (api.Preview, error) {
	p := api.Preview{Original: r.VM, Lines: []string{"It gets 192.0.2.20."}}
	if r.Name == "beside-older" {
		p.CannotDisconnect = "the other host is older"
	}
	return p, nil
}

func TestCopiesOfPeopleAreDisconnected(t *testing.T) {
	for _, c := range []struct {
		line                      string
		script, old, disconnected bool
		note                      string // in the notes or the error; "" wants no preview
	}{
		{line: "vm clone db test", disconnected: true, note: "192.0.2.20"},
		{line: "vm clone db test --yes", disconnected: true, note: "192.0.2.20"},
		{line: "vm clone db test --connected", note: "192.0.2.20"},
		{line: "vm restore db --name test", disconnected: true, note: "192.0.2.20"},
		{line: "vm clone db beside-older --yes", note: "will be CONNECTED to the network of db, since the other host is older"},
		{line: "vm clone db test", script: true},
		{line: "vm restore db --name test", script: true},
		{line: "vm restore db --name test --disconnected", script: true, disconnected: true},
		{line: "vm clone db test --disconnected", script: true, old: true, note: "nothing is copied"},
		{line: "vm clone db test --disconnected --connected", script: true, note: "not both"},
	} {
		_, program := openTerminal(t)
		var in io.Reader = program
		if c.script {
			in = scripted{program}
		}
		h := &host{paired: true, previews: !c.old}
		var notes strings.Builder
		err := run(t.Context(), append(serve(t, h).flags(), strings.Fields(c.line+" --no-wait")...), in, io.Discard, &notes)
		said, asked := fmt.Sprint(notes.String(), err), fmt.Sprint(h.asked)
		if !strings.Contains(said, c.note) || c.script && strings.Contains(said, "192.0.2.20") ||
			strings.Contains(asked, "Disconnected:true") != c.disconnected || (err == nil) != (len(h.asked) > 0) {
			t.Errorf("%+v prints %q, and asks for %s", c, said, asked)
		}
	}
}
