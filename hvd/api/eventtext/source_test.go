package eventtext

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
)

// emitters are the functions that make events, and which of their arguments are the event's reason, and its line or the format of that.
var emitters = []struct {
	dir, function string
	reason, line  int
}{
	{"ftlink/pair", "event", 1, 3},
	{"ftlink/pair", "enter", 1, 3},
	{"ftlink/pair", "change", 2, 4},
	{"ftlink/pair", "halt", 1, 3},
	{"ftlink/pair", "refuse", 0, 3},
	{"hvd/daemon", "Event", 1, 3},
	{"hvd/daemon/*", "Event", 1, 3},
	{"hvd/daemon/partner", "Log", 0, 1},
	{"hvd/vdisk", "tell", 0, 2},
	{"hvd/vmproc", "tell", 0, 2},
}

// TestEverySource finds each event that the source makes. It expects a reason, and a sentence for that reason whose words the event's line tells.
func TestEverySource(t *testing.T) {
	known := parse(t, "ftlink/pair").consts
	maps.Copy(known, parse(t, "hvd/api").consts)
	found := 0
	check := func(reason ast.Expr, lines []string) {
		found++
		code, named := reasonOf(reason, known)
		if named && code == "" {
			t.Errorf("the event %q has no reason", lines)
		}
		for _, format := range lines {
			if line := verb.ReplaceAllString(samples.Replace(format), "7"); code != "" && !explained(code, line) {
				t.Errorf("no sentence tells people what the event %s means, whose line is %q", code, format)
			}
		}
	}
	for _, e := range emitters {
		for _, source := range parseAll(t, e.dir) {
			source.inspect(func(function *ast.FuncDecl, n ast.Node) {
				call, ok := n.(*ast.CallExpr)
				if !ok || len(call.Args) <= e.line {
					return
				}
				if s, ok := call.Fun.(*ast.SelectorExpr); ok && s.Sel.Name == e.function {
					line := call.Args[e.line]
					if e.function == "refuse" { // its line is what is refused, and why
						colon := &ast.BasicLit{Kind: token.STRING, Value: `": "`}
						line = &ast.BinaryExpr{X: &ast.BinaryExpr{X: call.Args[1], Y: colon}, Y: line}
					}
					check(call.Args[e.reason], source.lines(function, line))
				}
			})
		}
	}
	for _, dir := range []string{"hvd/daemon", "hvd/daemon/*", "hvd/vmproc", "hvd/vdisk", "hvd/driver"} {
		for _, source := range parseAll(t, dir) {
			source.inspect(func(function *ast.FuncDecl, n ast.Node) {
				event, ok := n.(*ast.CompositeLit)
				if !ok || !isEvent.MatchString(fmt.Sprint(event.Type)) || len(event.Elts) == 0 {
					return
				}
				fields := map[string]ast.Expr{"Reason": &ast.BasicLit{Kind: token.STRING, Value: `""`}, "What": event}
				for _, x := range event.Elts {
					if field, ok := x.(*ast.KeyValueExpr); ok {
						fields[fmt.Sprint(field.Key)] = field.Value
					}
				}
				check(fields["Reason"], source.lines(function, fields["What"]))
			})
		}
	}
	if found < 100 {
		t.Errorf("only %d events were found: does this test still know how they are made?", found)
	}
}

// TestEveryReason expects a sentence for each reason that an event can have.
func TestEveryReason(t *testing.T) {
	n := 0
	for _, name := range []string{"ftlink/pair/reason.go", "hvd/api/reason.go"} {
		f, err := parser.ParseFile(token.NewFileSet(), filepath.Join("../../..", name), nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range f.Decls {
			group, ok := d.(*ast.GenDecl)
			if !ok || group.Tok != token.CONST || !strings.HasPrefix(group.Doc.Text(), "What ") {
				continue
			}
			for _, c := range group.Specs {
				n++
				code, _ := literal(c.(*ast.ValueSpec).Values[0])
				if !slices.ContainsFunc(All(), func(s Sentence) bool { return s.Reason == api.Reason(code) }) {
					t.Errorf("no sentence tells people what the event %s means", code)
				}
			}
		}
	}
	if n < 80 {
		t.Errorf("only %d reasons were found", n)
	}
}

// reasonOf is the code that an expression stands for. named says that it is a constant, and no variable.
func reasonOf(e ast.Expr, known map[string]string) (code api.Reason, named bool) {
	if s, ok := e.(*ast.SelectorExpr); ok {
		e = s.Sel
	}
	if name, ok := e.(*ast.Ident); ok {
		code, named := known[name.Name]
		return api.Reason(code), named
	}
	text, ok := literal(e)
	return api.Reason(text), ok
}

// explained says that an event has a sentence, if its cause is known.
func explained(code api.Reason, line string) bool {
	e, parts := read(api.Event{VM: "db", Reason: code, Cause: "a cause", What: line})
	words := wording(e, "", parts)
	return slices.ContainsFunc(All(), func(s Sentence) bool { return s.Reason == code && told(s.Text, words) })
}

// isEvent fits the type of an event, api.Event or pair.Event.
var isEvent = regexp.MustCompile(`^&{(api|pair) Event}$`)

// verb is a verb of fmt; samples are those that stand for a part with a fixed form.
var (
	verb    = regexp.MustCompile(`%[-+ #0]*[0-9.]*[a-zA-Z]`)
	samples = strings.NewReplacer("%v while", "the secondary's execution diverged while", "%v; waits", "the secondary's execution diverged; waits",
		"%v, and effects", "the secondary's execution diverged, and effects", "not %s here", "not started here", "%s; the block says", "starts; the block says")
)

// code is the source of a package.
type code struct {
	files  []*ast.File
	consts map[string]string
}

// parseAll parses the packages whose directories fit a pattern.
func parseAll(t *testing.T, pattern string) (all []code) {
	t.Helper()
	dirs, err := filepath.Glob(filepath.Join("../../..", pattern))
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range dirs {
		if names, _ := filepath.Glob(filepath.Join(dir, "*.go")); len(names) > 0 {
			all = append(all, parse(t, strings.TrimPrefix(dir, "../../../")))
		}
	}
	return all
}

func parse(t *testing.T, dir string) code {
	t.Helper()
	names, err := filepath.Glob(filepath.Join("../../..", dir, "*.go"))
	if err != nil || len(names) == 0 {
		t.Fatalf("no source in %s: %v", dir, err)
	}
	c := code{consts: map[string]string{}}
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		f, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		c.files = append(c.files, f)
		ast.Inspect(f, func(n ast.Node) bool {
			if v, ok := n.(*ast.ValueSpec); ok {
				for i, value := range v.Values {
					if text, ok := literal(value); ok && i < len(v.Names) {
						c.consts[v.Names[i].Name] = text
					}
				}
			}
			return true
		})
	}
	return c
}

func (c code) inspect(f func(function *ast.FuncDecl, n ast.Node)) {
	for _, file := range c.files {
		for _, d := range file.Decls {
			if function, ok := d.(*ast.FuncDecl); ok {
				ast.Inspect(function, func(n ast.Node) bool {
					f(function, n)
					return true
				})
			}
		}
	}
}

func literal(e ast.Expr) (string, bool) {
	l, ok := e.(*ast.BasicLit)
	if !ok || l.Kind != token.STRING {
		return "", false
	}
	text, err := strconv.Unquote(l.Value)
	return text, err == nil
}

// lines returns what an expression can be, as formats. What isn't known is %v.
func (c code) lines(function *ast.FuncDecl, e ast.Expr) []string {
	switch e := e.(type) {
	case *ast.BasicLit:
		if text, ok := literal(e); ok {
			return []string{text}
		}
	case *ast.BinaryExpr:
		var all []string
		for _, x := range c.lines(function, e.X) {
			for _, y := range c.lines(function, e.Y) {
				all = append(all, x+y)
			}
		}
		return all
	case *ast.CallExpr:
		if s, ok := e.Fun.(*ast.SelectorExpr); ok && s.Sel.Name == "Sprintf" {
			return c.lines(function, e.Args[0])
		}
		if name, ok := e.Fun.(*ast.Ident); ok {
			if all := c.returned(name.Name); len(all) > 0 {
				return all
			}
		}
	case *ast.Ident:
		if text, ok := c.consts[e.Name]; ok {
			return []string{text}
		}
		if set := c.assigned(function, e.Name); len(set) > 0 {
			return set
		}
	}
	return []string{"%v"}
}

// returned returns what a function of the package can return.
func (c code) returned(name string) (all []string) {
	c.inspect(func(function *ast.FuncDecl, n ast.Node) {
		r, ok := n.(*ast.ReturnStmt)
		if ok && function.Name.Name == name && function.Recv == nil && len(r.Results) == 1 {
			all = append(all, c.lines(function, r.Results[0])...)
		}
	})
	return all
}

// assigned returns what a function sets a variable to.
func (c code) assigned(function *ast.FuncDecl, name string) (all []string) {
	ast.Inspect(function.Body, func(n ast.Node) bool {
		a, ok := n.(*ast.AssignStmt)
		if !ok || len(a.Lhs) != len(a.Rhs) || a.Tok == token.ADD_ASSIGN {
			return true
		}
		for i, to := range a.Lhs {
			if id, ok := to.(*ast.Ident); ok && id.Name == name && !mentions(a.Rhs[i], name) {
				all = append(all, c.lines(function, a.Rhs[i])...)
			}
		}
		return true
	})
	return all
}

// mentions says that an expression has a variable in it.
func mentions(e ast.Expr, name string) (does bool) {
	ast.Inspect(e, func(n ast.Node) bool {
		id, ok := n.(*ast.Ident)
		does = does || ok && id.Name == name
		return true
	})
	return does
}
