package server

import (
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
)

// TestGeneratedWebUI compares the web UI's routes and types with what the operations give.
func TestGeneratedWebUI(t *testing.T) {
	const command = "go test ./hvd/daemon/server -run Generated -update"
	doc := generateOpenAPI(t)
	var routes, operations, types []string
	for route, item := range doc.Paths.Map() {
		for method, op := range item.Operations() {
			routes = append(routes, fmt.Sprintf("  %s: ['%s', '%s'],\n", op.OperationID, method, route))
			operations = append(operations, fmt.Sprintf("    %s: %s;\n", op.OperationID, operationType(op)))
		}
	}
	for name, schema := range doc.Components.Schemas {
		types = append(types, fmt.Sprintf("  type %s = %s;\n", name, scriptType(schema)))
	}
	sorted := func(lines []string) string { return strings.Join(slices.Sorted(slices.Values(lines)), "") }
	for file, want := range map[string]string{
		"../page/files/operations.js": "export const routes = {\n" + sorted(routes) + "};\n",
		"../page/operations.d.ts":     "declare namespace API {\n  interface Operations {\n" + sorted(operations) + "  }\n\n" + sorted(types) + "}\n",
	} {
		want = "// Code generated from hvd/daemon/ops by \"" + command + "\". DO NOT EDIT.\n" + want
		if *updateOpenAPI {
			if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if kept, err := os.ReadFile(file); string(kept) != want {
			t.Errorf("%s is out of date (%v): %s", file, err, command)
		}
	}
}

func operationType(op *openapi3.Operation) string {
	params := openapi3.NewObjectSchema()
	for _, p := range op.Parameters {
		if p.Value.In != openapi3.ParameterInHeader {
			params.WithPropertyRef(p.Value.Name, p.Value.Schema)
		}
		if p.Value.Required {
			params.Required = append(params.Required, p.Value.Name)
		}
	}
	of := func(content openapi3.Content, otherwise string) string {
		if media := content["application/json"]; media != nil {
			return scriptType(media.Schema)
		}
		return otherwise
	}
	request, response := "undefined", "unknown"
	if op.RequestBody != nil {
		request = of(op.RequestBody.Value.Content, "Blob | FormData")
	}
	if ok := op.Responses.Value("200"); ok != nil {
		response = of(ok.Value.Content, response)
	}
	return fmt.Sprintf("{ params: %s; request: %s; response: %s }", scriptType(params.NewRef()), request, response)
}

// scriptType writes a schema in TypeScript.
func scriptType(ref *openapi3.SchemaRef) (text string) {
	s := ref.Value
	switch {
	case ref.Ref != "":
		return path.Base(ref.Ref)
	case s.Type == nil && s.AllOf == nil:
		return "unknown"
	case s.AllOf != nil:
		text = scriptType(s.AllOf[0])
	case s.Items != nil:
		text = "Array<" + scriptType(s.Items) + ">"
	case s.AdditionalProperties.Schema != nil:
		text = "Record<string, " + scriptType(s.AdditionalProperties.Schema) + ">"
	case len(s.Properties) > 0:
		var fields []string
		for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
			key := name
			if strings.Contains(name, "-") {
				key = "'" + name + "'"
			}
			if !slices.Contains(s.Required, name) {
				key += "?"
			}
			fields = append(fields, key+": "+scriptType(s.Properties[name]))
		}
		text = "{ " + strings.Join(fields, "; ") + " }"
	default:
		text = strings.NewReplacer("integer", "number", "object", "Record<string, never>").Replace(s.Type.Slice()[0])
	}
	if s.Nullable {
		text += " | null"
	}
	return text
}
