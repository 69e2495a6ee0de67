package main

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/duet-ft/duet/hvd/api/service"
)

// services are what the programs beside a host's daemon answer, by their names.
var services = map[string]func(h *host) http.Handler{
	"backup":   backupService,
	"clock":    clockService,
	"hosttest": hostTestService,
	"install":  installService,
	"logs":     logsService,
	"netboot":  netbootService,
	"update":   updateService,
}

// serveServices runs them until the test ends, and returns the directory of their sockets.
func serveServices(t *testing.T, h *host) string {
	t.Helper()
	dir := t.TempDir()
	for name, handler := range services {
		l, err := service.Listen(dir, name)
		if err != nil {
			t.Fatal(err)
		}
		s := &http.Server{Handler: handler(h)}
		go s.Serve(l)
		t.Cleanup(func() { s.Close() })
	}
	return dir
}

func answerJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(w).Encode(v)
}
