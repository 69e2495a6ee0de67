package main

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/tier"
)

// TestBackup writes a backup and restores it, with the right passphrase and a wrong one, and damaged.
func TestBackup(t *testing.T) {
	tier.In(t, "slow")
	h := &host{}
	s := serve(t, h)
	var notes bytes.Buffer
	duet := func(in string, args ...string) (string, error) {
		var out bytes.Buffer
		err := run(context.Background(), append(s.flags(), args...), strings.NewReader(in), &out, &notes)
		return out.String(), err
	}
	file := filepath.Join(t.TempDir(), "a.backup")
	const passphrase = "correct horse battery"
	if out, err := duet(passphrase+"\n", "host", "backup", file); err != nil || !strings.Contains(out, "without the passphrase") {
		t.Fatalf("%q, %v", out, err)
	}
	b, err := os.ReadFile(file)
	if err != nil || bytes.Contains(b, []byte("secret")) || !bytes.HasPrefix(b, []byte("age-encryption.org/v1\n-> scrypt ")) {
		t.Fatalf("%.80q, %v", b, err)
	}
	if info, err := os.Stat(file); err != nil || info.Mode() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
	if _, err := duet("another passphrase", "host", "restore", file); err == nil || err.Error() != "the passphrase is wrong" {
		t.Errorf("with a wrong passphrase: %v", err)
	}
	out, err := duet(passphrase, "host", "restore", file)
	if err != nil || !strings.HasPrefix(out, "the host restarts, and is then host old, as it was at 1970-01-01 00:00:01") {
		t.Errorf("%q, %v", out, err)
	}
	if !strings.Contains(notes.String(), "the restart waits while a job runs") {
		t.Errorf("standard error: %q", &notes)
	}
	b[len(b)-1] ^= 1
	if err := os.WriteFile(file, b, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := duet(passphrase, "host", "restore", file); err == nil || !strings.Contains(err.Error(), "the backup is damaged") {
		t.Errorf("a damaged file: %v", err)
	}
	if got := strings.Join(h.asked, "|"); got != "GET /v1/backup |PUT /v1/backup secret" {
		t.Errorf("the host was asked %q", got)
	}
}
