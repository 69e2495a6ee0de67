package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestNotesLockAndAddressReachTheHost(t *testing.T) {
	file := filepath.Join(t.TempDir(), "notes.txt")
	if err := os.WriteFile(file, []byte("\xff\xfeB\x00\xfc\x00\r\x00\n\x00=\x00"), 0o600); err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string]string{
		"notes=@" + file:       `{"notes":"Bü\n="}`,
		"notes=a=b locked=yes": `{"locked":true,"notes":"a=b"}`,
		"notes=":               `{"notes":null}`,
		"address=192.0.2.20/24 --gateway 192.0.2.1": `{"cloud_init":{"address":"192.0.2.20/24","gateway":"192.0.2.1"}}`,
	} {
		h := &host{definition: onSATA}
		args := append(serve(t, h).flags(), strings.Fields("vm set db "+line)...)
		err := run(t.Context(), args, strings.NewReader(""), io.Discard, io.Discard)
		if got := strings.Join(h.asked, "\n"); err != nil || !strings.Contains(got, want) {
			t.Errorf("%s: %s, %v", line, got, err)
		}
	}
}
