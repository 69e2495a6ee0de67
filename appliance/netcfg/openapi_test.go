package main

import (
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/apitest"
)

// TestOpenAPI holds this program's answers against the API's document.
func TestOpenAPI(t *testing.T) {
	f := &findings{}
	c := apitest.Load(t, "../manual/openapi.json").Of(t, f)
	c.Want(200, "GET /v1/netcfg/check", "")
	f.set(api.Finding{What: "address", Grade: api.Missing, Line: "no lease"})
	c.Want(200, "GET /v1/netcfg/check", "")
}
