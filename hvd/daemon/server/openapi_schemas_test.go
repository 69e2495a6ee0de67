package server

import (
	"encoding"
	"encoding/json"
	"go/ast"
	"go/parser"
	gotoken "go/token"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/nocloud"
	"github.com/duet-ft/duet/hvd/proxy"
	"github.com/duet-ft/duet/hvd/volume"
)

const moduleRoot = "../../.."

// schemaNames are for types whose Go name says too little without their package.
var schemaNames = map[reflect.Type]string{
	reflect.TypeFor[nocloud.Config]():  "CloudInit",
	reflect.TypeFor[volume.Start]():    "StartDef",
	reflect.TypeFor[hostcfg.Volume]():  "VolumeSettings",
	reflect.TypeFor[hostcfg.Alerts]():  "AlertSettings",
	reflect.TypeFor[hostcfg.Backup]():  "BackupSettings",
	reflect.TypeFor[hostcfg.Mirror]():  "MirrorSettings",
	reflect.TypeFor[hostcfg.Witness](): "WitnessSettings",
	reflect.TypeFor[proxy.Settings]():  "ProxySettings",
	reflect.TypeFor[apiError]():        "Error",
}

// schemas derives JSON schemas from Go types, with their comments as descriptions.
type schemas struct {
	t         *testing.T
	named     openapi3.Schemas
	types     map[string]reflect.Type      // of named
	comments  map[string]map[string]string // by package, then by "Type" or "Type.Field"
	constants map[string]string            // the strings among them, by name
}

// commentsOf reads a package's comments. A field without one shares that of an earlier field which
// names it.
func (s *schemas) commentsOf(pkg string) map[string]string {
	if s.comments[pkg] != nil {
		return s.comments[pkg]
	}
	found := map[string]string{}
	files, _ := filepath.Glob(filepath.Join(moduleRoot, strings.TrimPrefix(pkg, "github.com/duet-ft/duet"), "*.go"))
	for _, path := range files {
		file, err := parser.ParseFile(gotoken.NewFileSet(), path, nil, parser.ParseComments)
		if err != nil {
			s.t.Fatal(err)
		}
		for _, decl := range file.Decls {
			if decl, ok := decl.(*ast.GenDecl); ok {
				s.readDeclaration(decl, found)
			}
		}
	}
	s.comments[pkg] = found
	return found
}

func (s *schemas) readDeclaration(decl *ast.GenDecl, found map[string]string) {
	for _, spec := range decl.Specs {
		if c, ok := spec.(*ast.ValueSpec); ok && decl.Tok == gotoken.CONST && len(c.Values) == 1 && c.Names[0].IsExported() {
			if literal, ok := c.Values[0].(*ast.BasicLit); ok && literal.Kind == gotoken.STRING {
				s.constants[c.Names[0].Name] = literal.Value
			}
		}
		typ, ok := spec.(*ast.TypeSpec)
		if !ok {
			continue
		}
		found[typ.Name.Name] = decl.Doc.Text() + typ.Doc.Text()
		fields, ok := typ.Type.(*ast.StructType)
		if !ok {
			continue
		}
		above := ""
		for _, f := range fields.Fields.List {
			for _, name := range f.Names {
				text := f.Doc.Text() + f.Comment.Text()
				if text == "" && slices.Contains(goName.FindAllString(above, -1), name.Name) {
					text = above
				}
				found[typ.Name.Name+"."+name.Name] = text
			}
			if f.Doc != nil {
				above = f.Doc.Text()
			}
		}
	}
}

var goName = regexp.MustCompile(`\b[A-Z][A-Za-z0-9]*(\.[A-Z][A-Za-z0-9]*)?\b`)

// describe turns a comment on t into a description: fields get their JSON names, and constants
// their values.
func (s *schemas) describe(t reflect.Type, key string) string {
	text := strings.Join(strings.Fields(s.commentsOf(t.PkgPath())[key]), " ")
	text = regexp.MustCompile(`\bnil\b`).ReplaceAllString(text, "absent")
	return goName.ReplaceAllStringFunc(text, func(name string) string {
		acronym, word := name == strings.ToUpper(name), name[1:] == strings.ToLower(name[1:])
		if f, ok := t.FieldByName(name); ok && jsonName(f) != "" && name != t.Name() && !acronym {
			return "`" + jsonName(f) + "`"
		}
		if value, ok := s.constants[name]; ok && !word {
			return value
		}
		return name
	})
}

func jsonName(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	return strings.TrimPrefix(name, "-")
}

// of returns the schema of a type. That of a merge patch lets each field be null.
func (s *schemas) of(t reflect.Type, patch bool) *openapi3.SchemaRef {
	switch t {
	case reflect.TypeFor[time.Time]():
		return openapi3.NewDateTimeSchema().NewRef()
	case reflect.TypeFor[api.Values]():
		return s.of(reflect.TypeFor[map[string]string](), patch)
	case reflect.TypeFor[json.RawMessage](): // only api.Settings has one
		return s.of(reflect.TypeFor[ops.HostSettings](), patch)
	}
	if t.Kind() != reflect.Pointer && t.Implements(reflect.TypeFor[encoding.TextMarshaler]()) {
		return openapi3.NewStringSchema().NewRef()
	}
	var schema *openapi3.Schema
	switch t.Kind() {
	case reflect.Pointer:
		return s.of(t.Elem(), patch)
	case reflect.Struct:
		return s.component(t, patch)
	case reflect.String:
		schema = openapi3.NewStringSchema()
	case reflect.Bool:
		schema = openapi3.NewBoolSchema()
	case reflect.Float64:
		schema = openapi3.NewFloat64Schema().WithFormat("double")
	case reflect.Int, reflect.Int32, reflect.Int64:
		schema = openapi3.NewInt64Schema()
	case reflect.Uint, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		schema = openapi3.NewIntegerSchema().WithFormat("uint64").WithMin(0)
	case reflect.Slice, reflect.Array:
		schema = openapi3.NewArraySchema()
		schema.Items = s.of(t.Elem(), false)                                 // a patch replaces an array as a whole
		if schema.Items.Value != nil && t.Elem().Kind() == reflect.Pointer { // a gap in a series
			schema.Items.Value.Nullable = true
		}
	case reflect.Interface:
		schema = openapi3.NewSchema().WithNullable() // any JSON
	case reflect.Map:
		schema = openapi3.NewObjectSchema()
		schema.AdditionalProperties.Schema = s.of(t.Elem(), patch)
	default:
		s.t.Fatalf("no schema for %v", t)
	}
	return schema.NewRef()
}

func (s *schemas) component(t reflect.Type, patch bool) *openapi3.SchemaRef {
	if t.Name() == "" {
		return openapi3.NewObjectSchema().WithMaxProperties(0).NewRef()
	}
	name := schemaNames[t]
	if name == "" {
		name = strings.ToUpper(t.Name()[:1]) + t.Name()[1:]
	}
	if patch {
		name += "Patch"
	}
	if other := s.types[name]; other == nil {
		schema := openapi3.NewObjectSchema()
		s.types[name], s.named[name] = t, schema.NewRef()
		schema.Description, schema.Nullable = strings.Replace(s.describe(t, t.Name()), t.Name(), name, 1), patch
		s.addFields(schema, t, patch)
	} else if other != t {
		s.t.Fatalf("%v and %v have one name: add one of them to schemaNames", t, other)
	}
	return openapi3.NewSchemaRef("#/components/schemas/"+name, nil)
}

func (s *schemas) addFields(object *openapi3.Schema, t reflect.Type, patch bool) {
	// Definitions and settings are written by people, who may leave out most of them.
	complete := !patch && (t.PkgPath() == reflect.TypeFor[api.VM]().PkgPath() || t.PkgPath() == reflect.TypeFor[ops.Op]().PkgPath() || t == reflect.TypeFor[apiError]())
	for f := range t.Fields() {
		name := jsonName(f)
		if name == "" || object.Properties[name] != nil { // an outer field hides an embedded one
			continue
		}
		field := s.of(f.Type, patch)
		if field.Ref != "" { // OpenAPI 3.0 ignores what stands beside a reference
			field = (&openapi3.Schema{AllOf: openapi3.SchemaRefs{field}}).NewRef()
		}
		always := complete && !strings.Contains(f.Tag.Get("json"), ",omit")
		canBeNil := slices.Contains([]reflect.Kind{reflect.Slice, reflect.Map, reflect.Pointer}, f.Type.Kind())
		field.Value.Description, field.Value.Nullable = s.describe(t, t.Name()+"."+f.Name), patch || always && canBeNil
		if example, ok := f.Tag.Lookup("example"); ok {
			if err := json.Unmarshal([]byte(example), &field.Value.Example); err != nil {
				s.t.Fatalf("%v.%s: example %s: %v", t, f.Name, strconv.Quote(example), err)
			}
		}
		object.Properties[name] = field
		if always {
			object.Required = append(object.Required, name)
		}
	}
	for f := range t.Fields() {
		if f.Anonymous && jsonName(f) == "" {
			s.addFields(object, f.Type, patch)
		}
	}
}

// apiError says why a request wasn't carried out.
type apiError struct {
	Line string `json:"error"`  // one line, for people
	Code string `json:"reason"` // for programs; reasons.md of the manual lists them
	// HostKey is the fingerprint that an SFTP server has shown, if its key is the reason.
	HostKey string `json:"host_key,omitempty"`
}
