package main

import (
	"testing"
	"time"

	"github.com/duet-ft/duet/appliance/logs/ring"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/apitest"
)

// TestOpenAPI holds this program's answers against the API's document.
func TestOpenAPI(t *testing.T) {
	r := ring.Open(ring.Dir(t.TempDir()), func(err error) { t.Error(err) })
	defer r.Close()
	r.Add(api.LogLine{At: time.Now(), Program: "hvd", Text: "started"})
	s := &server{ring: r, panics: panics{dir: t.TempDir()}}
	c := apitest.Load(t, "../manual/openapi.json").Of(t, s.handler())
	if lines := c.Want(200, "GET /v1/logs?since=2001-01-02T15:04:05Z&program=hvd&last=5&follow=0", ""); len(lines) == 0 {
		t.Error("no line")
	}
	c.Want(400, "GET /v1/logs?last=many", "")
	c.Want(200, "GET /v1/logs/panics", "")
	c.Want(200, "GET /v1/logs/check", "")
}
