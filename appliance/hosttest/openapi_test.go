package main

import (
	"testing"

	"github.com/duet-ft/duet/hvd/api/apitest"
)

// TestOpenAPI holds this program's answers against the API's document.
func TestOpenAPI(t *testing.T) {
	r := newRig(t)
	c := apitest.Load(t, "../manual/openapi.json").Of(t, handler(r.tester))
	c.Want(200, "GET /v1/hosttest", "")
	c.Want(400, "POST /v1/hosttest", `{"seconds": 0}`)
	c.Want(200, "POST /v1/hosttest", `{"seconds": 60}`)
	<-r.begun
	c.Want(200, "GET /v1/hosttest", "")
	c.Want(200, "DELETE /v1/hosttest", "")
}
