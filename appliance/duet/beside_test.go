package main

import (
	"io"
	"net/http"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

func logsService(h *host) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.note(r.Method + " " + r.URL.String())
		if r.URL.Path == "/v1/logs/panics" {
			answerJSON(w, []api.Panic{{At: time.Unix(1, 0), Text: "<0>[ 3.0] Kernel panic\x1b[2J - not syncing\n"}})
			return
		}
		answerJSON(w, api.LogLine{N: 1, At: time.Unix(1, 0), Program: api.LogKernel, Level: 6, Text: "eth0: link up"})
		answerJSON(w, api.LogLine{N: 2, At: time.Unix(2, 5e6), Program: "hvd", Level: 6, Text: "host\ta\x1b[2J"})
	})
}

func clockService(h *host) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.note(r.Method + " " + r.URL.String())
		answerJSON(w, api.Clock{Line: "0.4 ms off, by 1 of 2 time servers", Good: true, Known: true, Servers: []api.ClockServer{
			{Name: "192.0.2.1", OffsetMS: -0.4, DelayMS: 1.25, Used: true},
			{Name: "liar.example.org", OffsetMS: 3.6e6, DelayMS: 9},
			{Name: "0.pool.ntp.org", Error: "no answer"},
		}})
	})
}

// backupService has an archive that says "secret", and takes any.
func backupService(h *host) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		h.note(r.Method + " " + r.URL.String() + " " + string(body))
		if r.Method == http.MethodGet {
			io.WriteString(w, "secret")
			return
		}
		answerJSON(w, api.Backup{Waits: "a job runs", Host: "old", At: time.Unix(1, 0)})
	})
}
