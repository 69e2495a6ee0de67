package main

import (
	"testing"

	"github.com/duet-ft/duet/appliance/bundle"
	"github.com/duet-ft/duet/hvd/api/apitest"
)

// TestOpenAPI holds this program's answers against the API's document.
func TestOpenAPI(t *testing.T) {
	p, _, _ := newProgram(t)
	c := apitest.Load(t, "../manual/openapi.json").Of(t, p.handler())
	c.Want(200, "GET /v1/update", "")
	c.Want(200, "PUT /v1/update/schedule", `{"url": "http://192.0.2.9/duet.gaf", "at": "Sun 03:00"}`)
	c.Want(409, "POST /v1/update/try", "")
	c.Want(200, "PUT /v1/update?again=1", string(makeBundle(t, bundle.Manifest{}, "new")), "Content-Type", "application/octet-stream")
	c.Want(200, "POST /v1/update/try", "")
	p, _, _ = newProgram(t)
	c.Document.Of(t, p.handler()).Want(200, "POST /v1/update/restart?force=1", "")
}
