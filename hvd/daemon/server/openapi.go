package server

import (
	"bytes"
	"compress/gzip"
	_ "embed"
	"io"
	"net/http"
)

// openAPI is appliance/manual/openapi.json. TestGeneratedOpenAPI writes both with -update.
//
//go:embed openapi.json.gz
var openAPI []byte

func serveOpenAPI(w http.ResponseWriter, _ *http.Request) {
	document, err := gzip.NewReader(bytes.NewReader(openAPI))
	if err != nil {
		answer(w, nil, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	_, _ = io.Copy(w, document) // a client that is gone misses nothing
}
