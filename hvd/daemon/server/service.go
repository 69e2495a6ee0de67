package server

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/service"
)

// passOn has the programs beside the daemon answer for what is below /v1/ and their names, by the sockets in dir.
func passOn(mux *http.ServeMux, dir string, log func(line string)) {
	for _, name := range service.Names {
		h := serviceHandler(dir, name, log)
		mux.Handle("/v1/"+name, h)
		mux.Handle("/v1/"+name+"/", h)
	}
}

// serviceHandler passes requests on to one program, streams in both directions included. They may take as long as the
// program wants, and no longer than writeTimeout for a piece.
func serviceHandler(dir, name string, log func(line string)) http.Handler {
	proxy := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host = "http", name
			r.Out.Header.Del("Authorization")
			r.Out.Header.Del("Cookie")
		},
		Transport: &http.Transport{
			DialContext: api.DialAnswered(func(ctx context.Context, _, _ string) (net.Conn, error) {
				return (&net.Dialer{}).DialContext(ctx, "unix", service.Socket(dir, name))
			}),
			// The program may be restarted between any two requests.
			DisableKeepAlives: true,
		},
		FlushInterval: -1, // at once: progress is for people who watch
		ErrorLog:      nil,
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			if r.Context().Err() == nil {
				log("service " + name + ": " + api.OneLine(err.Error()))
			}
			api.WriteError(w, api.Errorf(http.StatusServiceUnavailable, "the program %s of this host doesn't answer; it restarts automatically", name))
		},
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		// The program may answer before the request has ended, to say how far it is.
		if err := errors.Join(control.EnableFullDuplex(), control.SetWriteDeadline(time.Time{})); err != nil {
			answer(w, nil, err)
			return
		}
		body := &sharedBody{ReadCloser: r.Body}
		r.Body = &lent{slowReader: slowReader{body, control}}
		proxy.ServeHTTP(&slowAnswer{w, api.SlowWriter(w, writeTimeout)}, r)
		// What the program left of the request is in the way of the next one. Package http removes it too late where both
		// directions are in use, and panics. The answer goes first: a client may wait for it before it sends anything.
		dismiss(control, body)
	})
}

// sharedBody serializes reads: the proxy's last one may outlast its ServeHTTP, and meet dismiss's.
type sharedBody struct {
	io.ReadCloser
	mu sync.Mutex
}

// Read implements io.Reader.
func (b *sharedBody) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.ReadCloser.Read(p)
}

// lent is a request's body that may take long in all. The proxy closes it when it has the answer, and the request goes on.
type lent struct {
	slowReader
	closed atomic.Bool
}

// Read implements io.Reader.
func (b *lent) Read(p []byte) (int, error) {
	if b.closed.Load() {
		return 0, http.ErrBodyReadAfterClose
	}
	return b.slowReader.Read(p)
}

// Close implements io.Closer.
func (b *lent) Close() error {
	b.closed.Store(true)
	return nil
}

// slowAnswer is an answer that may take long in all.
type slowAnswer struct {
	http.ResponseWriter
	slow io.Writer
}

// Write implements io.Writer.
func (a *slowAnswer) Write(p []byte) (int, error) { return a.slow.Write(p) }

// Unwrap is for http.ResponseController, which flushes and takes connections over.
func (a *slowAnswer) Unwrap() http.ResponseWriter { return a.ResponseWriter }
