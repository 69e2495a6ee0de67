package main

import (
	"testing"

	"github.com/duet-ft/duet/hvd/api/apitest"
)

// TestOpenAPI holds this program's answers against the API's document.
func TestOpenAPI(t *testing.T) {
	c := apitest.Load(t, "../manual/openapi.json").Of(t, (&keeper{}).handler())
	c.Want(200, "GET /v1/clock", "")
	c.Want(200, "GET /v1/clock/check", "")
}
