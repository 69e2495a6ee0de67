package main

import (
	"context"
	"encoding/json"
	"io"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
)

// showNotes prints a row for each line of a VM's notes. A viewer may not read them.
func (e env) showNotes(ctx context.Context, w io.Writer, v api.VM) {
	if !v.HasNotes {
		return
	}
	var def struct{ Notes string }
	text, err := e.client.Definition(ctx, v.Name)
	if err != nil || json.Unmarshal(text, &def) != nil {
		def.Notes = "an operator can read them"
	}
	for line := range strings.Lines(def.Notes) {
		row(w, "notes", "%s", strings.TrimSpace(line))
	}
}

// notesValue returns the value of notes=, which names a file after an @.
func notesValue(value string) (any, error) {
	if path, inFile := strings.CutPrefix(value, "@"); inFile {
		return readText(path)
	}
	if value == "" {
		return nil, nil
	}
	return value, nil
}
