package server

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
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
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/daemon/ops/opstest"
)

var updateOpenAPI = flag.Bool("update", false, "write the files that follow from hvd/daemon/ops")

const documentPath = moduleRoot + "/appliance/manual/openapi.json"

// TestGeneratedOpenAPI compares the manual's document and the served one with what the sources give.
func TestGeneratedOpenAPI(t *testing.T) {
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
	served := apitest.Load(t, documentPath).Of(t, Handler(Config{Operations: opstest.Table(&fake{})})).Want(http.StatusOK, "GET /v1/openapi.json", "")
	if kept, err := os.ReadFile(documentPath); err != nil || !bytes.Equal(kept, want) || !bytes.Equal(served, want) {
		t.Errorf("the OpenAPI document is out of date (%v): go test ./hvd/daemon/server -run Generated -update", err)
	}
}

// TestServicesAreDeclared compares the routes in the sources of the programs beside the daemon with
// those that are declared for them.
func TestServicesAreDeclared(t *testing.T) {
	served, want := map[string]bool{}, map[string]bool{}
	literal := regexp.MustCompile(`"(GET|PUT|POST|PATCH|DELETE) (/v1/[^"]+)"|MethodGet .*Path != "(/v1/[^"]+)"`)
	for _, name := range service.Names {
		files, _ := filepath.Glob(filepath.Join(moduleRoot, "appliance", name, "*.go"))
		for _, path := range slices.DeleteFunc(files, func(path string) bool { return strings.HasSuffix(path, "_test.go") }) {
			source, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range literal.FindAllStringSubmatch(string(source), -1) {
				served[cmp.Or(m[1], "GET")+" "+m[2]+m[3]] = true
			}
		}
	}
	for _, op := range ops.All {
		if op.Runs == ops.InService {
			want[op.Route] = true
		}
	}
	if !maps.Equal(served, want) {
		t.Errorf("they serve\n%v\nand hvd/daemon/ops has\n%v", served, want)
	}
}

// TestOpenAPIOnlyGrows compares the document with that of 0.2.0, apart from its prose.
func TestOpenAPIOnlyGrows(t *testing.T) {
	read := func(path string) (doc any) {
		packed, _ := os.ReadFile(path)
		r, err := gzip.NewReader(bytes.NewReader(packed))
		if err != nil || json.NewDecoder(r).Decode(&doc) != nil {
			t.Fatalf("%s can't be read: %v", path, err)
		}
		return doc
	}
	if lost := lostOf(read("testdata/openapi-0.2.0.json.gz"), read("openapi.json.gz"), ""); lost != nil {
		t.Errorf("changed or removed:\n%s", strings.Join(lost, "\n"))
	}
}

func lostOf(was, is any, at string) (lost []string) {
	switch was := was.(type) {
	case map[string]any:
		now, _ := is.(map[string]any)
		for key, v := range was {
			lost = append(lost, lostOf(v, now[key], at+"."+key)...)
		}
	case []any:
		now, _ := is.([]any)
		for _, v := range was {
			if !slices.ContainsFunc(now, func(x any) bool { return lostOf(v, x, at) == nil }) {
				lost = append(lost, fmt.Sprint(at, " ", v))
			}
		}
	default:
		if was != is && !strings.HasSuffix(at, ".description") {
			return []string{at}
		}
	}
	return lost
}

// TestOpenAPIStreams asks for the streams that the guest of a native pair lacks.
func TestOpenAPIStreams(t *testing.T) {
	web := httptest.NewServer(Handler(Config{Operations: opstest.Table(&fake{guest: func() (net.Conn, error) {
		here, guest := net.Pipe()
		return here, guest.Close()
	}})}))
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
	for _, o := range slices.SortedFunc(slices.Values(ops.All), func(a, b *ops.Op) int { return cmp.Compare(a.Route, b.Route) }) {
		method, path, _ := strings.Cut(o.Route, " ")
		doc.AddOperation(path, method, s.operation(path, withBodies(*o)))
	}
	s.content(api.ImportRequest{}) // the messages on the WebSocket of /v1/import
	s.content(api.ImportStep{})
	return doc
}

func (s *schemas) operation(path string, o ops.Op) *openapi3.Operation {
	op := &openapi3.Operation{
		OperationID: o.ID, Description: markdownLink.ReplaceAllString(o.Text, "$1"),
		Tags:       []string{strings.TrimSuffix(strings.Split(strings.TrimPrefix(path, "/v1"), "/")[1], ".json")},
		Responses:  openapi3.NewResponses(),
		Extensions: map[string]any{"x-role": o.Role},
	}
	header := func(name string, required bool, values ...string) {
		schema := openapi3.NewStringSchema()
		for _, v := range values {
			schema.Enum = append(schema.Enum, v)
		}
		op.AddParameter(openapi3.NewHeaderParameter(name).WithRequired(required).WithSchema(schema))
	}
	if o.Role == ops.Anybody {
		op.Security, op.Extensions = &openapi3.SecurityRequirements{}, nil
		header(pageHeader, true, "1")
	} else if o.Job != "" {
		op.Extensions["x-job"] = o.Job
	}
	for _, name := range o.Wildcards() {
		op.AddParameter(openapi3.NewPathParameter(name).WithSchema(openapi3.NewStringSchema()))
	}
	for name := range strings.FieldsSeq(o.Query) {
		q := ops.Parameters[name]
		op.AddParameter(openapi3.NewQueryParameter(name).WithDescription(q.Text).WithRequired(q.Required).WithSchema(s.of(reflect.TypeOf(q.Of), false).Value))
	}
	if o.In != nil {
		op.RequestBody = &openapi3.RequestBodyRef{Value: openapi3.NewRequestBody().WithContent(s.content(o.In)).WithRequired(true)}
	}
	op.Responses.Set("default", &openapi3.ResponseRef{Ref: "#/components/responses/Error"})
	if o.Out != nil {
		op.AddResponse(http.StatusOK, openapi3.NewResponse().WithDescription("Done.").WithContent(s.content(o.Out)))
	}
	if o.Upgrade != "" {
		header("Connection", o.Out == nil, "Upgrade")
		header("Upgrade", o.Out == nil, strings.Fields(o.Upgrade)...)
		op.AddResponse(http.StatusSwitchingProtocols, openapi3.NewResponse().WithDescription("The connection is a stream from here on."))
	}
	return op
}

func (s *schemas) content(body any) openapi3.Content {
	file := openapi3.NewStringSchema().WithFormat("binary")
	switch body := body.(type) {
	case ops.Media:
		if body == "application/json" {
			return openapi3.NewContentWithJSONSchema(openapi3.NewObjectSchema())
		}
		return openapi3.NewContentWithSchema(file, []string{string(body)})
	case ops.Form:
		return openapi3.NewContentWithFormDataSchema(openapi3.NewObjectSchema().WithProperty("backup", file).WithProperty("passphrase", openapi3.NewStringSchema()))
	case ops.Lines:
		return openapi3.NewContentWithSchemaRef(s.of(reflect.TypeOf(body.Of), false), []string{"application/x-ndjson"})
	case ops.MergePatch:
		return openapi3.NewContentWithJSONSchemaRef(s.of(reflect.TypeOf(body.Of), true))
	}
	return openapi3.NewContentWithJSONSchemaRef(s.of(reflect.TypeOf(body), false))
}

var markdownLink = regexp.MustCompile(`\[([^]]*)\]\([^)]*\)`)

// withBodies fills in In and Out from the type of the operation's function.
func withBodies(o ops.Op) ops.Op {
	f := o.Type
	if f.Kind() != reflect.Func || f.NumOut() == 0 || o.Upgrade != "" {
		return o
	}
	if last := f.In(f.NumIn() - 1); o.In == nil && last.Kind() == reflect.Struct {
		o.In = reflect.Zero(last).Interface()
	}
	if o.Out == nil {
		if o.Out = reflect.Zero(f.Out(0)).Interface(); o.Out == nil { // only an error
			o.Out = struct{}{}
		}
	}
	return o
}
