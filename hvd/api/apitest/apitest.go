// Package apitest holds a server's answers against the API's OpenAPI document.
//
// # Place
//
// Only tests import it: those of a native pair for the daemon, and those of each program beside the
// daemon for its own routes. hvd/daemon/server generates the document.
package apitest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"mime"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
)

// Document is a valid OpenAPI document. Its methods must not be called concurrently.
type Document struct {
	operations map[string]*openapi3.Operation // by patterns of mux
	mux        *http.ServeMux
	succeeded  map[string]bool
}

// Load reads and validates the document. It lets clients expect new fields, but here a field that
// it doesn't declare is an error.
func Load(t testing.TB, path string) *Document {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	doc, err := openapi3.NewLoader().LoadFromData(text)
	if err == nil {
		err = doc.Validate(context.Background())
	}
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	for _, s := range doc.Components.Schemas {
		s.Value.AdditionalProperties.Has = new(false)
	}
	d := &Document{operations: map[string]*openapi3.Operation{}, mux: http.NewServeMux(), succeeded: map[string]bool{}}
	for path, item := range doc.Paths.Map() {
		for method, op := range item.Operations() {
			d.operations[method+" "+path] = op
			d.mux.Handle(method+" "+path, http.NotFoundHandler())
		}
	}
	return d
}

// Route returns the document's route for a request, such as "GET /v1/vms/{name}", or "".
func (d *Document) Route(r *http.Request) string {
	_, route := d.mux.Handler(r)
	return route
}

// Untried returns the routes of which Check has seen no success.
func (d *Document) Untried() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(d.operations)), func(route string) bool { return d.succeeded[route] })
}

// Check says how an exchange departs from the document. A request counts only if it succeeded.
func (d *Document) Check(r *http.Request, sent []byte, answer *http.Response, body []byte) error {
	route := d.Route(r)
	op := d.operations[route]
	if op == nil {
		return fmt.Errorf("the document lacks %s %s", r.Method, r.URL.Path)
	}
	declared := op.Responses.Value(strconv.Itoa(answer.StatusCode))
	if answer.StatusCode >= http.StatusBadRequest {
		return checkBody(op.Responses.Default().Value.Content, answer.Header, body)
	}
	if declared == nil {
		return fmt.Errorf("status %d isn't declared", answer.StatusCode)
	}
	d.succeeded[route] = true
	for name := range r.URL.Query() {
		if op.Parameters.GetByInAndName(openapi3.ParameterInQuery, name) == nil {
			return fmt.Errorf("parameter %s isn't declared", name)
		}
	}
	switch {
	case op.RequestBody == nil && len(sent) > 0:
		return fmt.Errorf("the request's body isn't declared")
	case op.RequestBody != nil && (len(sent) > 0 || op.RequestBody.Value.Required):
		if err := checkBody(op.RequestBody.Value.Content, r.Header, sent); err != nil {
			return fmt.Errorf("request: %w", err)
		}
	}
	if answer.StatusCode == http.StatusSwitchingProtocols {
		return nil
	}
	return checkBody(declared.Value.Content, answer.Header, body)
}

func checkBody(content openapi3.Content, header http.Header, body []byte) error {
	kind, _, _ := mime.ParseMediaType(header.Get("Content-Type"))
	declared := content[kind]
	if declared == nil {
		return fmt.Errorf("content type %q isn't declared", kind)
	}
	values := [][]byte{body}
	if kind == "application/x-ndjson" {
		values = slices.Collect(bytes.Lines(body))
	} else if kind != "application/json" {
		return nil
	}
	for _, text := range values {
		var v any
		if err := json.Unmarshal(text, &v); err != nil {
			return err
		}
		if err := declared.Schema.Value.VisitJSON(v); err != nil {
			return err
		}
	}
	return nil
}

// Client sends requests to one server, and checks each exchange.
type Client struct {
	T        testing.TB
	Document *Document
	URL      string // of the server
	Do       func(*http.Request) (*http.Response, error)
}

// Of returns a client of a handler.
func (d *Document) Of(t testing.TB, h http.Handler) Client {
	return Client{T: t, Document: d, Do: func(r *http.Request) (*http.Response, error) {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		return w.Result(), nil
	}}
}

// Want is Ask, and fails the test unless the answer has that status.
func (c Client) Want(status int, request, body string, header ...string) []byte {
	c.T.Helper()
	got, answer := c.Ask(request, body, header...)
	if got != status {
		c.T.Errorf("%s: status %d, want %d: %.300s", request, got, status, answer)
	}
	return answer
}

// Ask sends a request such as "GET /v1/vms". header has names and values in turn; without a
// Content-Type the body is JSON.
func (c Client) Ask(request, body string, header ...string) (status int, answered []byte) {
	c.T.Helper()
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(c.T.Context(), method, c.URL+path, strings.NewReader(body))
	if err != nil {
		c.T.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	for pair := range slices.Chunk(header, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	answer, err := c.Do(r)
	if err != nil {
		c.T.Fatalf("%s: %v", request, err)
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusSwitchingProtocols {
		if answered, err = io.ReadAll(answer.Body); err != nil {
			c.T.Fatalf("%s: %v", request, err)
		}
	}
	if err := c.Document.Check(r, []byte(body), answer, answered); err != nil {
		line, _, _ := strings.Cut(err.Error(), "\n") // the rest is the whole schema
		c.T.Errorf("%s: %s; the answer is %.300q", request, line, answered)
	}
	return answer.StatusCode, answered
}
