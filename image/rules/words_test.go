package rules

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/constant"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/duet-ft/duet/image/tier"
)

// wording are the fields that say something to people, by package and type. A Reason stands beside each for programs.
var wording = map[string][]string{
	"hvd/api.Event": {"What", "Cause", "Text", "Meaning", "Cure"}, "hvd/api.Error": {"Line"}, "hvd/api.VM": {"Error"}, "hvd/api.Copy": {"Error"},
	"hvd/api.Host": {"Session", "Trouble", "Volume", "KVM"}, "hvd/api.Partner": {"Trouble"}, "hvd/api.Disk": {"Error"}, "hvd/api.DiskFinding": {"Text", "Cure"}, "hvd/api.Outcome": {"Line"},
	"hvd/api.VMStatus": {"Line"}, "ftlink/pair.Event": {"What", "Cause"}, "ftlink/wire.Outcome": {"Error"},
}

// deciders are functions that look for words in a text.
var deciders = []string{
	"strings.Contains", "strings.HasPrefix", "strings.HasSuffix", "strings.Cut", "strings.CutPrefix", "strings.CutSuffix", "strings.EqualFold", "strings.Index",
	"(*regexp.Regexp).MatchString", "(*regexp.Regexp).FindStringSubmatch",
}

// readers may look for words: the table that gives the events of older hosts their codes, and what reads errors of other people's programs, which
// have no codes.
var readers = []string{"hvd/api/eventtext/lines.go", "hvd/volume/records.go"}

// listed is a package as go list has it.
type listed struct {
	ImportPath, Dir, Export string
	GoFiles                 []string
}

// TestCodeDecidesByCodes finds code that looks for words in an event, in an error or in what the API says of a VM or a host. It also finds requests that
// are refused because of how things are, and get no code of their own that says how.
func TestCodeDecidesByCodes(t *testing.T) {
	tier.In(t, "check")
	cmd := exec.Command("go", "list", "-export", "-deps", "-json=ImportPath,Dir,Export,GoFiles", "./...")
	cmd.Dir, cmd.Stderr = root, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	exports := map[string]string{}
	var own []listed
	for dec := json.NewDecoder(bytes.NewReader(out)); dec.More(); {
		var p listed
		if err := dec.Decode(&p); err != nil {
			t.Fatal(err)
		}
		exports[p.ImportPath] = p.Export
		if strings.HasPrefix(p.ImportPath, module+"/") {
			own = append(own, p)
		}
	}
	set := token.NewFileSet()
	imports := importer.ForCompiler(set, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	for _, p := range own {
		for _, found := range wordReaders(t, set, imports, p) {
			t.Error(found)
		}
	}
}

// wordReaders returns the places where a package decides by the words of a text, or leaves others no choice.
func wordReaders(t *testing.T, set *token.FileSet, imports types.Importer, p listed) (found []string) {
	t.Helper()
	var files []*ast.File
	for _, name := range p.GoFiles {
		f, err := parser.ParseFile(set, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, f)
	}
	info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Selections: map[*ast.SelectorExpr]*types.Selection{}, Uses: map[*ast.Ident]types.Object{}}
	if _, err := (&types.Config{Importer: imports}).Check(p.ImportPath, set, files, info); err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		ast.Inspect(f, func(n ast.Node) bool {
			wrong := ""
			switch {
			case n == nil:
			case decides(info, n):
				wrong = "decide by a Reason, as the words may change"
			case conflicts(info, n):
				wrong = "say by Refusef why it is refused: a status of 409 doesn't"
			}
			if wrong == "" {
				return true
			}
			at := set.Position(n.Pos())
			name, _ := filepath.Rel(p.Dir, at.Filename)
			name = strings.TrimPrefix(p.ImportPath, module+"/") + "/" + name
			if !slices.Contains(readers, name) {
				found = append(found, fmt.Sprintf("%s:%d: %s", name, at.Line, wrong))
			}
			return true
		})
	}
	return found
}

// decides says that a comparison, a switch or a call looks for words in a text for people. "" and "ok" are no words.
func decides(info *types.Info, n ast.Node) bool {
	word := func(e ast.Expr) bool {
		v := info.Types[e].Value
		return v != nil && v.Kind() == constant.String && constant.StringVal(v) != "ok" && strings.ContainsFunc(constant.StringVal(v), unicode.IsLetter)
	}
	switch n := n.(type) {
	case *ast.BinaryExpr:
		return (n.Op == token.EQL || n.Op == token.NEQ) && (forPeople(info, n.X) && word(n.Y) || forPeople(info, n.Y) && word(n.X))
	case *ast.SwitchStmt:
		return n.Tag != nil && forPeople(info, n.Tag)
	case *ast.CallExpr:
		s, ok := n.Fun.(*ast.SelectorExpr)
		if !ok {
			return false
		}
		f, ok := info.Uses[s.Sel].(*types.Func)
		return ok && slices.Contains(deciders, f.FullName()) && slices.ContainsFunc(n.Args, func(e ast.Expr) bool { return forPeople(info, e) }) && word(n.Args[len(n.Args)-1])
	}
	return false
}

// conflicts says that a call makes an api.Error of status 409 without a reason of its own.
func conflicts(info *types.Info, n ast.Node) bool {
	call, ok := n.(*ast.CallExpr)
	if !ok || len(call.Args) == 0 {
		return false
	}
	name, ok := call.Fun.(*ast.Ident)
	if s, qualified := call.Fun.(*ast.SelectorExpr); qualified {
		name, ok = s.Sel, true
	}
	if !ok {
		return false
	}
	f, ok := info.Uses[name].(*types.Func)
	status := info.Types[call.Args[0]].Value
	return ok && f.FullName() == module+"/hvd/api.Errorf" && status != nil && status.ExactString() == "409"
}

// forPeople says that an expression is the text of an error, or a field of wording.
func forPeople(info *types.Info, e ast.Expr) bool {
	if call, ok := e.(*ast.CallExpr); ok {
		s, ok := call.Fun.(*ast.SelectorExpr)
		if !ok {
			return false
		}
		selection := info.Selections[s]
		return selection != nil && s.Sel.Name == "Error" && selection.Kind() == types.MethodVal
	}
	s, ok := e.(*ast.SelectorExpr)
	if !ok || info.Selections[s] == nil {
		return false
	}
	of := info.Selections[s].Recv()
	if p, ok := of.(*types.Pointer); ok {
		of = p.Elem()
	}
	return slices.Contains(wording[strings.TrimPrefix(types.TypeString(of, nil), module+"/")], s.Sel.Name)
}
