package main

import (
	"bytes"
	"fmt"
	"html"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
)

// content is where the content of gokrazy's pages begins.
const content = `<div class="container">`

// linkPage puts a link to the host's own page on gokrazy's first one. gokrazy serves what mux has (through
// appliance/door), and is asked for its page first; if that looks otherwise one day, it stays as it is.
func linkPage(mux *http.ServeMux) {
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) {
		other := r.Clone(r.Context())
		other.URL.Path = "/anything" // what has no handler of its own goes to the first page's
		first, _ := mux.Handler(other)
		answer := &page{header: w.Header(), status: http.StatusOK}
		first.ServeHTTP(answer, r)
		b := answer.body.Bytes()
		if answer.status == http.StatusOK && !strings.Contains(w.Header().Get("Content-Type"), "json") {
			b = bytes.Replace(b, []byte(content), []byte(content+"\n"+link(r.Host)), 1)
		}
		w.WriteHeader(answer.status)
		_, _ = w.Write(b) // who is gone misses nothing
	})
}

// link is the link to the page of the host that a browser calls by that name.
func link(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	u := url.URL{Scheme: "https", Host: net.JoinHostPort(strings.Trim(host, "[]"), strconv.Itoa(api.Port)), Path: "/"}
	return fmt.Sprintf(`<p><a href="%s">Duet: virtual machines, hosts, updates</a></p>`, html.EscapeString(u.String()))
}

// page is an answer that is held back.
type page struct {
	header http.Header
	status int
	body   bytes.Buffer
}

// Header implements http.ResponseWriter.
func (p *page) Header() http.Header { return p.header }

// WriteHeader implements http.ResponseWriter.
func (p *page) WriteHeader(status int) { p.status = status }

// Write implements http.ResponseWriter.
func (p *page) Write(b []byte) (int, error) { return p.body.Write(b) }
