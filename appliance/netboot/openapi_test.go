package main

import (
	"testing"

	"github.com/duet-ft/duet/hvd/api/apitest"
)

// TestOpenAPI holds this program's answers against the API's document.
func TestOpenAPI(t *testing.T) {
	c := apitest.Load(t, "../manual/openapi.json").Of(t, handler(&window{}))
	c.Want(200, "GET /v1/netboot", "")
	c.Want(200, "DELETE /v1/netboot", "")
	c.Want(400, "POST /v1/netboot", `{"lan": 1}`)
}
