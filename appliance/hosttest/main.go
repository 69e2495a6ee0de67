// Command hosttest is "duet host test" on the host: it tries whether a server's hardware does what Duet rests on, and keeps the result
// until the host restarts.
//
// Supervised by gokrazy's init. hvd passes requests below /v1/hosttest on to it (hvd/api/hosttest.go).
//
//	the link and the volume          measured by the daemon (hvd/daemon/internal/storage/speed)
//	processor and memory             tested by a process "hvd test" (hvd/selftest)
//	the guest for that               this host's own kernel, with this very program as its first one: then it is package exercise
//
// No VM is at stake. The daemon's admission policy refuses the test on a host that has a guest or a
// replica, and ends it when one arrives.
//
// With arguments it makes one test on any computer with /dev/kvm, and writes the report. It must be
// built without cgo. The exit status is 1 if the test fails, and 2 for wrong arguments.
//
//	hosttest --hvd PROGRAM --kernel image/kernel/vmlinuz --out FILE [--for 1m]
package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/duet-ft/duet/appliance/hosttest/exercise"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/service"
	"github.com/duet-ft/duet/hvd/printed"
)

func main() {
	if os.Args[0] == exercise.Path {
		exercise.Main()
		return
	}
	log.SetFlags(0)
	log.SetPrefix("hosttest: ")
	if len(os.Args) > 1 {
		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
		err := once(ctx, os.Args[1:])
		if stop(); errors.Is(err, errUsage) {
			log.Print(err)
			os.Exit(2)
		} else if err != nil {
			log.Fatal(err)
		}
		return
	}
	printed.Keep("hosttest")
	t := &tester{host: service.Dial(service.Dir), hardware: runHVD, root: "/", lookEvery: time.Second}
	service.Serve(context.Background(), service.Dir, "hosttest", handler(t), func(err error) {
		log.Printf("duet host test doesn't work: %v", err)
	})
}

// handler is this program's part of the host's API.
func handler(t *tester) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/hosttest", func(w http.ResponseWriter, _ *http.Request) { api.WriteJSON(w, t.state()) })
	mux.HandleFunc("DELETE /v1/hosttest", func(w http.ResponseWriter, _ *http.Request) {
		t.end(errStopped)
		api.WriteJSON(w, t.state())
	})
	mux.HandleFunc("POST /v1/hosttest", func(w http.ResponseWriter, r *http.Request) {
		const most = int(api.MaxHostTest / time.Second)
		body := struct {
			Seconds int `json:"seconds"`
		}{int(time.Hour / time.Second)}
		err := json.NewDecoder(r.Body).Decode(&body)
		if err != nil && !errors.Is(err, io.EOF) || body.Seconds < 1 || body.Seconds > most {
			api.WriteError(w, api.Errorf(http.StatusBadRequest, `the body must be {"seconds": N} with N from 1 to %d, or {} for an hour`, most))
			return
		}
		if refusal := t.begin(r.Context(), body.Seconds); refusal != nil {
			api.WriteError(w, refusal)
			return
		}
		api.WriteJSON(w, t.state())
	})
	return mux
}
