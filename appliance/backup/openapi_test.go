package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/duet-ft/duet/hvd/api/apitest"
)

// TestOpenAPI holds this program's answers against the API's document.
func TestOpenAPI(t *testing.T) {
	k := &keeper{perm: t.TempDir(), daemon: &fakeDaemon{}, restart: func() {}}
	if err := os.Mkdir(filepath.Join(k.perm, "duet"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(k.perm, "duet/host.key"), []byte("key"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := apitest.Load(t, "../manual/openapi.json").Of(t, k.handler())
	archive := c.Want(200, "GET /v1/backup", "")
	c.Want(200, "PUT /v1/backup", string(archive), "Content-Type", "application/x-tar")
	c.Want(200, "POST /v1/backup/sealed", `{"passphrase": "correct horse battery"}`)
	c.Want(400, "POST /v1/backup/restore", "")
}
