package server

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"errors"
	"flag"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/apitest"
	"github.com/duet-ft/duet/hvd/api/service"
)

var updateOpenAPI = flag.Bool("update", false, "write the OpenAPI document")

const documentPath = moduleRoot + "/appliance/manual/openapi.json"

// TestOpenAPI compares the manual's document and the served one with what the sources give.
func TestOpenAPI(t *testing.T) {
	want, err := json.MarshalIndent(generateOpenAPI(t), "", " ")
	if err != nil {
		t.Fatal(err)
	}
	want = append(want, '\n')
	if *updateOpenAPI {
		var packed bytes.Buffer
		w := gzip.NewWriter(&packed)
		_, err := w.Write(want)
		if err := errors.Join(err, w.Close(), os.WriteFile(documentPath, want, 0o644), os.WriteFile("openapi.json.gz", packed.Bytes(), 0o644)); err != nil {
			t.Fatal(err)
		}
		openAPI = packed.Bytes()
	}
	served := apitest.Load(t, documentPath).Of(t, Handler(Config{Backend: &fake{}})).Want(http.StatusOK, "GET /v1/openapi.json", "")
	if kept, err := os.ReadFile(documentPath); err != nil || !bytes.Equal(kept, want) || !bytes.Equal(served, want) {
		t.Errorf("the OpenAPI document is out of date (%v): go test ./hvd/daemon/server -run 'TestOpenAPI$' -update", err)
	}
}

// TestOpenAPIHasRoutes looks in the document for each route of the manual, which a test of
// appliance/duet compares with the handlers, and for each that the servers' sources spell out.
func TestOpenAPIHasRoutes(t *testing.T) {
	routes := manualRoutes(t)
	for _, action := range Actions {
		routes = append(routes, [2]string{"POST", "/v1/vms/db/" + action})
	}
	dirs := []string{"."}
	for _, name := range service.Names {
		dirs = append(dirs, filepath.Join(moduleRoot, "appliance", name))
	}
	literal := regexp.MustCompile(`"(GET|PUT|POST|PATCH|DELETE) (/v1/[^"]+)"|MethodGet .*Path != "(/v1/[^"]+)"`)
	for _, dir := range dirs {
		files, _ := filepath.Glob(filepath.Join(dir, "*.go"))
		for _, path := range slices.DeleteFunc(files, func(path string) bool { return strings.HasSuffix(path, "_test.go") }) {
			source, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range literal.FindAllStringSubmatch(string(source), -1) {
				routes = append(routes, [2]string{cmp.Or(m[1], "GET"), strings.ReplaceAll(m[2]+m[3], "{action}", "stop")})
			}
		}
	}
	d := apitest.Load(t, documentPath)
	for _, r := range routes {
		if d.Route(httptest.NewRequest(r[0], r[1], nil)) == "" {
			t.Errorf("the OpenAPI document lacks %s %s: add it to operations", r[0], r[1])
		}
	}
}

// TestOpenAPIStreams asks for the streams that the guest of a native pair lacks.
func TestOpenAPIStreams(t *testing.T) {
	web := httptest.NewServer(Handler(Config{Backend: &fake{guest: func() (net.Conn, error) {
		here, guest := net.Pipe()
		return here, guest.Close()
	}}}))
	defer web.Close()
	c := apitest.Client{T: t, Document: apitest.Load(t, documentPath), URL: web.URL, Do: web.Client().Do}
	c.Want(http.StatusSwitchingProtocols, "GET /v1/vms/db/screen", "", "Connection", "Upgrade", "Upgrade", "rfb")
	c.Want(http.StatusSwitchingProtocols, "GET /v1/vms/db/vsock/7", "", "Connection", "Upgrade", "Upgrade", "vsock")
}

func TestOpenAPIAllowsGaps(t *testing.T) {
	const body = `{"span": "day", "step_seconds": 300, "times": [0, 300], "series": {"lag_ms": [null, 1]}, "moves": []}`
	answer := &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {"application/json"}}}
	if err := apitest.Load(t, documentPath).Check(httptest.NewRequest("GET", "/v1/vms/db/history", nil), nil, answer, []byte(body)); err != nil {
		t.Error(err)
	}
}

// TestOpenAPIRefuses shows that the document tells wrong answers from right ones.
func TestOpenAPIRefuses(t *testing.T) {
	d := apitest.Load(t, documentPath)
	for _, c := range []struct {
		path       string
		status     int
		body, want string
	}{
		{"/v1/users", 200, `[{"name": "anna", "role": "viewer", "shoe": 38}]`, `"shoe" is unsupported`},
		{"/v1/users", 200, `[{"name": "anna"}]`, `"role" is missing`},
		{"/v1/users", 200, `[{"name": 1, "role": "viewer"}]`, "must be a string"},
		{"/v1/users", 200, `null`, "not nullable"},
		{"/v1/users", 204, ``, "status 204"},
		{"/v1/users", 409, `{"error": "no"}`, `"reason" is missing`},
		{"/v1/vms/db/definition", 200, `{"start": {"before": []}}`, `"before" is unsupported`},
		{"/v1/users?all=1", 200, `[]`, "parameter all"},
		{"/v1/shoes", 200, `[]`, "lacks GET /v1/shoes"},
	} {
		answer := &http.Response{StatusCode: c.status, Header: http.Header{"Content-Type": {"application/json"}}}
		if err := d.Check(httptest.NewRequest("GET", c.path, nil), nil, answer, []byte(c.body)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func generateOpenAPI(t *testing.T) *openapi3.T {
	s := &schemas{t: t, named: openapi3.Schemas{}, types: map[string]reflect.Type{}, comments: map[string]map[string]string{}, constants: map[string]string{}}
	doc := &openapi3.T{
		OpenAPI: "3.0.3",
		Info: &openapi3.Info{Title: "Duet", Version: "1", Description: "The API of a Duet host; api.md of the manual explains it. " +
			"Later releases may add fields and values: ignore those that you don't know."},
		Servers:  openapi3.Servers{{URL: "https://{host}:7443", Variables: map[string]*openapi3.ServerVariable{"host": {Default: "duet"}}}},
		Paths:    openapi3.NewPaths(),
		Security: openapi3.SecurityRequirements{{"token": {}}, {"session": {}}},
		Components: &openapi3.Components{
			Schemas: s.named,
			Responses: openapi3.ResponseBodies{"Error": {Value: openapi3.NewResponse().WithContent(s.content(apiError{})).WithDescription(
				"4xx: the request can't be carried out as it is. 503, 504: not now, or not in time; it may yet happen.")}},
			SecuritySchemes: openapi3.SecuritySchemes{
				"token": {Value: &openapi3.SecurityScheme{Type: "http", Scheme: "bearer", Description: "The host's token, or a user's."}},
				"session": {Value: &openapi3.SecurityScheme{
					Type: "apiKey", In: "cookie", Name: cookieName,
					Description: "For the web UI. A route for operators also needs the header " + pageHeader + ".",
				}},
			},
		},
	}
	manual := manualTexts(t)
	for _, route := range slices.Sorted(maps.Keys(operations)) {
		o := operations[route]
		if o.text = cmp.Or(o.text, manual[route]); o.text == "" {
			t.Errorf("api.md has no row for %s", route)
		}
		method, path, _ := strings.Cut(route, " ")
		doc.AddOperation(path, method, s.operation(method, path, o))
	}
	s.content(api.ImportRequest{}) // the messages on the WebSocket of /v1/import
	s.content(api.ImportStep{})
	return doc
}

// manualTexts are the rows of api.md's tables by their routes, without links.
func manualTexts(t *testing.T) map[string]string {
	manual, err := os.ReadFile(moduleRoot + "/appliance/manual/api.md")
	if err != nil {
		t.Fatal(err)
	}
	texts, link := map[string]string{}, regexp.MustCompile(`\[([^]]*)\]\([^)]*\)`)
	for _, row := range regexp.MustCompile("(?m)^\\| (`[A-Z]+ /.*?`) \\| (.*) \\|$").FindAllStringSubmatch(string(manual), -1) {
		for route := range strings.SplitSeq(row[1], ", ") {
			texts[strings.Trim(route, "`")] = link.ReplaceAllString(row[2], "$1")
		}
	}
	return texts
}

func (s *schemas) operation(method, path string, o operation) *openapi3.Operation {
	op := &openapi3.Operation{
		OperationID: o.id, Description: o.text, Tags: []string{strings.TrimSuffix(strings.Split(strings.TrimPrefix(path, "/v1"), "/")[1], ".json")},
		Responses:  openapi3.NewResponses(),
		Extensions: map[string]any{"x-role": api.RoleOperator},
	}
	header := func(name string, required bool, values ...string) {
		schema := openapi3.NewStringSchema()
		for _, v := range values {
			schema.Enum = append(schema.Enum, v)
		}
		op.AddParameter(openapi3.NewHeaderParameter(name).WithRequired(required).WithSchema(schema))
	}
	if path == "/v1/session" {
		op.Security, op.Extensions = &openapi3.SecurityRequirements{}, nil
		header(pageHeader, true, "1")
	} else if viewable(httptest.NewRequest(method, path, nil)) {
		op.Extensions["x-role"] = api.RoleViewer
	}
	for _, m := range regexp.MustCompile(`\{(\w+)\}`).FindAllStringSubmatch(path, -1) {
		op.AddParameter(openapi3.NewPathParameter(m[1]).WithSchema(openapi3.NewStringSchema()))
	}
	for name := range strings.FieldsSeq(o.query) {
		q := queryParameters[name]
		op.AddParameter(openapi3.NewQueryParameter(name).WithDescription(q.text).WithRequired(q.required).WithSchema(s.of(reflect.TypeOf(q.of), false).Value))
	}
	if o.in != nil {
		op.RequestBody = &openapi3.RequestBodyRef{Value: openapi3.NewRequestBody().WithContent(s.content(o.in)).WithRequired(true)}
	}
	op.Responses.Set("default", &openapi3.ResponseRef{Ref: "#/components/responses/Error"})
	if o.out != nil {
		op.AddResponse(http.StatusOK, openapi3.NewResponse().WithDescription("Done.").WithContent(s.content(o.out)))
	}
	if o.upgrade != "" {
		header("Connection", o.out == nil, "Upgrade")
		header("Upgrade", o.out == nil, strings.Fields(o.upgrade)...)
		op.AddResponse(http.StatusSwitchingProtocols, openapi3.NewResponse().WithDescription("The connection is a stream from here on."))
	}
	return op
}

func (s *schemas) content(body any) openapi3.Content {
	file := openapi3.NewStringSchema().WithFormat("binary")
	switch body := body.(type) {
	case media:
		if body == "application/json" {
			return openapi3.NewContentWithJSONSchema(openapi3.NewObjectSchema())
		}
		return openapi3.NewContentWithSchema(file, []string{string(body)})
	case form:
		return openapi3.NewContentWithFormDataSchema(openapi3.NewObjectSchema().WithProperty("backup", file).WithProperty("passphrase", openapi3.NewStringSchema()))
	case ndjson:
		return openapi3.NewContentWithSchemaRef(s.of(reflect.TypeOf(body.of), false), []string{"application/x-ndjson"})
	case mergePatch:
		return openapi3.NewContentWithJSONSchemaRef(s.of(reflect.TypeOf(body.of), true))
	}
	return openapi3.NewContentWithJSONSchemaRef(s.of(reflect.TypeOf(body), false))
}
