// Command backup gives out what makes a host this host, and makes a host another one by that.
//
// # Place
//
// Supervised by gokrazy's init. duet host backup and duet host restore ask it, and encrypt on the operator's computer: the
// host has better uses for the memory that a passphrase needs. Browsers can't do that, so for the page it is done here. It imports
// appliance/backup/archive and seal, appliance/release, update/trial, hvd/api, api/service and printed.
//
//	GET  /v1/backup           an archive (appliance/backup/archive), not encrypted
//	PUT  /v1/backup           an archive --> api.Backup; the host restarts as that one
//	POST /v1/backup/sealed    {"passphrase": "..."} --> an archive, encrypted (appliance/backup/seal)
//	POST /v1/backup/restore   a form with such a file as "backup", and "passphrase" --> as PUT /v1/backup
//
// The daemon's admission policy refuses a restore on a host that is in use or has no disk, and has the
// restart wait for long work.
package main

import (
	"bytes"
	"context"
	"io"
	"log"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/appliance/backup/archive"
	"github.com/duet-ft/duet/appliance/release"
	"github.com/duet-ft/duet/appliance/update/trial"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/service"
	"github.com/duet-ft/duet/hvd/printed"
)

const (
	perm = "/perm"
	// askLimit bounds a question to the daemon.
	askLimit = 5 * time.Second
	// parting is the time that the last answer has to get away.
	parting = time.Second
	// waitLimit is how long the restart may wait for long work, as that for an update may.
	waitLimit = trial.MaxCopy
)

func main() {
	printed.Keep("backup")
	log.SetFlags(0)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, unix.SIGTERM)
	defer stop()
	c := service.Dial(service.Dir)
	defer c.Close()
	h := (&keeper{perm: perm, daemon: c, restart: restart}).handler()
	service.Serve(ctx, service.Dir, "backup", h, func(err error) { log.Printf("duet host backup doesn't work: %v", err) })
}

// restart restarts the host, on which no guest runs. Init isn't asked: gokrazy's would look for a kernel to go on with first, and mount the
// boot partition for that, which changes the sector that all releases depend on.
func restart() {
	time.Sleep(parting)
	unix.Sync()
	if err := unix.Reboot(unix.LINUX_REBOOT_CMD_RESTART); err != nil {
		log.Printf("restart this host by hand: %v", err)
	}
}

// daemon is what is asked of hvd.
type daemon interface {
	Host(ctx context.Context) (api.Host, error)
	Admit(ctx context.Context, action string) (api.Admission, error)
}

// keeper gives out the archive of the host at perm, and takes another one's.
type keeper struct {
	perm    string
	daemon  daemon
	restart func()
	sealing sync.Mutex // one passphrase at a time: each takes memory

	staging  sync.Mutex
	restores int // counts the staged archives, so that only the latest one's restart goes on
}

func (k *keeper) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/backup", k.give)
	mux.HandleFunc("PUT /v1/backup", k.take)
	mux.HandleFunc("POST /v1/backup/sealed", k.giveSealed)
	mux.HandleFunc("POST /v1/backup/restore", k.takeSealed)
	mux.HandleFunc("/", api.NotFound)
	return mux
}

func (k *keeper) give(w http.ResponseWriter, r *http.Request) {
	b, err := k.archive(r.Context())
	if err != nil {
		api.WriteError(w, api.Errorf(http.StatusInternalServerError, "%v", err))
		return
	}
	w.Header().Set("Content-Type", "application/x-tar")
	_, _ = w.Write(b) // a client that is gone misses nothing
}

// archive makes one of this host.
func (k *keeper) archive(ctx context.Context) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	name := ""
	if h, err := k.daemon.Host(ctx); err == nil {
		name = h.Name
	}
	var b bytes.Buffer
	err := archive.Write(&b, k.perm, archive.About{Host: name, Version: release.Version, At: time.Now().UTC().Truncate(time.Second)})
	return b.Bytes(), err
}

func (k *keeper) take(w http.ResponseWriter, r *http.Request) { k.restore(w, r, r.Body) }

func (k *keeper) admit(ctx context.Context, action string) (api.Admission, error) {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	return k.daemon.Admit(ctx, action)
}

// restore stages an archive for the next boot, and begins the restart.
func (k *keeper) restore(w http.ResponseWriter, r *http.Request, from io.Reader) {
	answer, err := k.admit(r.Context(), api.ActionRestoreHost)
	if err != nil {
		api.WriteError(w, api.Errorf(http.StatusServiceUnavailable, "whether this host is in use can't be told: %v", err))
		return
	}
	if refusal := answer.Refusal(); refusal != nil {
		api.WriteError(w, refusal)
		return
	}
	k.staging.Lock()
	defer k.staging.Unlock()
	a, err := archive.Stage(k.perm, from)
	if err != nil {
		api.WriteError(w, api.Errorf(http.StatusBadRequest, "%v", err))
		return
	}
	log.Printf("this host restarts, and is then host %s, as it was at %s UTC", api.OneLine(a.Host), a.At.UTC().Format(time.DateTime))
	api.WriteJSON(w, api.Backup{Host: a.Host, Version: a.Version, At: a.At, Waits: answer.Waits()})
	k.restores++
	go k.restartWhenAllowed(k.restores, answer)
}

// restartWhenAllowed restarts the host for restore number n. While the daemon is silent, its last answer
// holds. After waitLimit the archive is dropped, or some later boot would apply it unexpectedly.
func (k *keeper) restartWhenAllowed(n int, answer api.Admission) {
	deadline := time.Now().Add(waitLimit)
	done := func() bool {
		k.staging.Lock()
		defer k.staging.Unlock()
		if n != k.restores {
			return true
		}
		if next, err := k.admit(context.Background(), api.ActionReboot); err == nil {
			answer = next
		}
		switch {
		case answer.Allowed():
			k.restart()
		case time.Now().Before(deadline):
			return false
		default:
			log.Printf("the backup isn't restored, because the restart has waited for %v: %s", waitLimit, answer.Text)
			if err := archive.Unstage(k.perm); err != nil {
				log.Printf("the next boot may restore it all the same: %v", err)
			}
		}
		return true
	}
	for !done() {
		time.Sleep(time.Second)
	}
}
