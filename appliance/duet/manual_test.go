package main

import (
	"context"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/tier"
)

var writePages = flag.Bool("update", false, "regenerate the manual's generated parts")

func write(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(root, "appliance/manual", name), []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// commandTables are the manual's tables of duet's commands, made of what duet help tells.
func commandTables() string {
	var b strings.Builder
	cell := strings.NewReplacer("|", `\|`).Replace
	tree := newTree(env{})
	b.WriteString("\n| flag of every command | |\n| --- | --- |\n")
	tree.root.PersistentFlags().VisitAll(func(f *pflag.Flag) {
		name, usage := flagText(f)
		fmt.Fprintf(&b, "| `%s` | %s |\n", name, usage)
	})
	all := commands()
	for _, noun := range slices.Concat([]struct{ name, short string }{{"", "General"}}, nouns) {
		fmt.Fprintf(&b, "\n### %s\n\n| command | |\n| --- | --- |\n", noun.short)
		for _, c := range all {
			first, _, _ := strings.Cut(c.name, " ")
			if grouped := slices.ContainsFunc(nouns, func(n struct{ name, short string }) bool { return n.name == first }); first != noun.name && (grouped || noun.name != "") {
				continue
			}
			called := strings.TrimSpace(c.name + " " + c.args)
			tree.node(c.name).LocalFlags().VisitAll(func(f *pflag.Flag) {
				if name, _ := flagText(f); !f.Hidden && f.Name != "yes" && f.Name != "no-wait" {
					called += " [" + name + "]"
				}
			})
			fmt.Fprintf(&b, "| `duet %s` | %s |\n", cell(called), cell(c.short))
		}
	}
	var older []string
	for _, c := range all {
		if c.old != "" {
			older = append(older, fmt.Sprintf("`%s` (`%s`)", c.old, c.name))
		}
	}
	return b.String() + "\n### Older spellings\n\nThese still work: " + strings.Join(older, ", ") + ".\n\n"
}

// flagText is a flag with its placeholder, and what it does.
func flagText(f *pflag.Flag) (name, usage string) {
	value, usage := pflag.UnquoteUsage(f)
	if !slices.Contains([]string{"", "false", "0", "[]"}, f.DefValue) {
		usage += "; " + f.DefValue + " by default"
	}
	return strings.TrimSpace("--" + f.Name + " " + strings.ToUpper(value)), usage
}

// TestManualHasCommands compares the manual's page with the commands of duet and of the other programs.
func TestManualHasCommands(t *testing.T) {
	tier.In(t, "check")
	const begin, end = "-run Commands -update -->\n", "<!-- end of duet help -->"
	text := page(t, "commands.md")
	before, rest, ok := strings.Cut(text, begin)
	_, after, too := strings.Cut(rest, end)
	if !ok || !too {
		t.Fatal("commands.md has no place for duet's commands")
	}
	want := before + begin + commandTables() + end + after
	if *writePages {
		write(t, "commands.md", want)
	} else if text != want {
		t.Error("commands.md isn't what duet help tells; run go test ./appliance/duet -run Commands -update")
	}
	for name := range programs(t) {
		if !strings.Contains(want, name) {
			t.Errorf("commands.md lacks %s", name)
		}
	}
}

// fields lists the JSON names of a struct's fields, those of structs in it as a.b.
func fields(of reflect.Type, before string) (names []string) {
	for of.Kind() == reflect.Pointer || of.Kind() == reflect.Slice {
		of = of.Elem()
	}
	if of.Kind() != reflect.Struct || of.PkgPath() == "net/netip" {
		return nil
	}
	for i := range of.NumField() {
		name, _, _ := strings.Cut(of.Field(i).Tag.Get("json"), ",")
		if name == "-" || name == "" {
			continue
		}
		names = append(names, before+name)
		names = append(names, fields(of.Field(i).Type, before+name+".")...)
	}
	return names
}

// TestManualHasSettings expects each field of host.json and of a VM's definition on the manual's page: in its table, and in the example.
func TestManualHasSettings(t *testing.T) {
	tier.In(t, "check")
	host, vm := page(t, "settings.md"), page(t, "vm-settings.md")
	for _, part := range []struct {
		text string
		of   any
	}{{host, hostcfg.Config{}}, {vm, volume.Definition{}}} {
		for _, name := range fields(reflect.TypeOf(part.of), "") {
			name = strings.Replace(name, "mirror.witness.lun.", "volume.", 1)
			last := name[strings.LastIndexByte(name, '.')+1:]
			if !regexp.MustCompile("(?m)^\\|[^|]*`" + regexp.QuoteMeta(strings.TrimPrefix(name, "more_nics.")) + "`").MatchString(part.text) {
				t.Errorf("settings.md has no row for %s", name)
			}
			if !strings.Contains(part.text, `"`+last+`": `) && name != "disks.state" && name != "disks.ejected" { // which are Duet's
				t.Errorf("the example in settings.md has no %s", name)
			}
		}
	}
}

// example is JSON in a page: in a block of its own, or written to a file.
var example = regexp.MustCompile("(?s)```json\n(.*?)```|echo '(\\{.*?\\})' >")

// TestExamples has the programs' own parsers read each example of a host.json and of a VM's definition.
func TestExamples(t *testing.T) {
	tier.In(t, "check")
	n := 0
	for name, text := range pages(t) {
		for _, m := range example.FindAllStringSubmatch(text, -1) {
			json := []byte(m[1] + m[2])
			n++
			var err error
			if strings.Contains(string(json), "memory_mib") {
				err = define(t.Context(), json)
			} else {
				_, err = hostcfg.ParseNew(json)
			}
			if err != nil {
				t.Errorf("%s: %v: %s", name, err, json)
			}
		}
	}
	if n < 8 {
		t.Errorf("only %d examples were found", n)
	}
}

// define defines a VM on a volume in memory.
func define(ctx context.Context, json []byte) error {
	def, err := volume.ParseDefinition(json)
	if err != nil {
		return err
	}
	blocks := volume.NewMemory(1<<30, 4096).Session("manual")
	if err := volume.Format(ctx, blocks); err != nil {
		return err
	}
	v, err := volume.Open(ctx, blocks)
	if err != nil {
		return err
	}
	_, err = v.Create(ctx, def, func(volume.Definition) ([]byte, error) { return make([]byte, 4096), nil })
	return err
}

// selfExplaining are the files whose texts come with their fix.
var selfExplaining = regexp.MustCompile(`daemon/internal/monitor/status/(component|partner|storage|mirror|fix)\.go$`)

// sources parses the Go files of a package, without its tests.
func sources(t *testing.T, dir string) (files []*ast.File) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(root, dir, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") || selfExplaining.MatchString(name) {
			continue
		}
		f, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, f)
	}
	return files
}

// constant is the value of an expression of constant strings: literals, names of constants, and sums of them.
func constant(e ast.Expr, constants map[string]string) (string, bool) {
	switch e := e.(type) {
	case *ast.BasicLit:
		s, err := strconv.Unquote(e.Value)
		return s, err == nil && e.Kind == token.STRING
	case *ast.Ident:
		s, ok := constants[e.Name]
		return s, ok
	case *ast.BinaryExpr:
		x, ok := constant(e.X, constants)
		y, too := constant(e.Y, constants)
		return x + y, ok && too
	}
	return "", false
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// TestManualHasConditions expects each word that a host has for a VM's condition on the page about the API.
func TestManualHasConditions(t *testing.T) {
	tier.In(t, "check")
	manual := page(t, "api.md")
	found := regexp.MustCompile(`Condition = "([^"]+)"`).FindAllSubmatch(must(os.ReadFile(filepath.Join(root, "hvd/api/vmstate.go"))), -1)
	if len(found) < 10 {
		t.Fatalf("only %d conditions were found in the sources", len(found))
	}
	for _, m := range found {
		if !strings.Contains(manual, fmt.Sprintf("`%s`", m[1])) {
			t.Errorf("api.md lacks the condition %s", m[1])
		}
	}
}

// verb is what stands for a name, a number or a reason in a format.
var verb = regexp.MustCompile(`%(?:\[\d\])?[sdv]`)

// TestManualHasSentences expects each sentence that duet status can say on the page about trouble.
func TestManualHasSentences(t *testing.T) {
	tier.In(t, "check")
	trouble := page(t, "trouble.md")
	n := 0
	for _, f := range sources(t, "hvd/daemon/internal/monitor/status") {
		ast.Inspect(f, func(node ast.Node) bool {
			if _, ok := node.(*ast.ImportSpec); ok {
				return false
			}
			lit, ok := node.(*ast.BasicLit)
			if !ok {
				return true
			}
			s, _ := constant(lit, nil)
			if strings.HasSuffix(s, ": ") || len(strings.Fields(verb.ReplaceAllString(s, ""))) < 2 {
				return true // a part that is cut off or joined
			}
			n++
			pattern := verb.ReplaceAllString(regexp.QuoteMeta(s), `[^|;]+?`)
			if !regexp.MustCompile(pattern).MatchString(trouble) {
				t.Errorf("trouble.md lacks %q", s)
			}
			return true
		})
	}
	if n < 40 {
		t.Errorf("only %d sentences were found in the sources", n)
	}
}

var (
	link    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading = regexp.MustCompile(`(?m)^#+ (.*)$`)
	mark    = regexp.MustCompile(`[^\p{L}\p{N} _-]`)
)

// anchors are the names by which a page's headings can be linked to, as GitHub makes them.
func anchors(text string) (names []string) {
	for _, m := range heading.FindAllStringSubmatch(text, -1) {
		names = append(names, strings.ReplaceAll(mark.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
	}
	return names
}

// TestLinks follows the links between the pages.
func TestLinks(t *testing.T) {
	tier.In(t, "check")
	for name, text := range pages(t) {
		for _, m := range link.FindAllStringSubmatch(text, -1) {
			to, anchor, _ := strings.Cut(m[1], "#")
			if strings.Contains(to, "://") {
				continue
			}
			target := name
			if to != "" {
				target = filepath.Join(filepath.Dir(name), to)
			}
			b, err := os.ReadFile(filepath.Join(root, target))
			if info, statErr := os.Stat(filepath.Join(root, target)); statErr == nil && info.IsDir() {
				err = nil
			}
			if err != nil {
				t.Errorf("%s has a link to %s, which isn't there", name, m[1])
			} else if anchor != "" && !slices.Contains(anchors(string(b)), anchor) {
				t.Errorf("%s has a link to %s, which has no such heading", name, m[1])
			}
		}
	}
}

// TestManualHasFindings expects each line that duet host check may begin with on its page.
func TestManualHasFindings(t *testing.T) {
	tier.In(t, "check")
	table := page(t, "host-check.md")
	names := map[string]bool{}
	for _, dir := range []string{"hvd/daemon/internal/monitor/checkup", "hvd/daemon/internal/power", "appliance/*"} {
		for _, f := range sources(t, dir) {
			ast.Inspect(f, func(n ast.Node) bool {
				var e ast.Expr
				switch n := n.(type) {
				case *ast.CallExpr: // add("volume", api.Fine, ...)
					if id, ok := n.Fun.(*ast.Ident); ok && id.Name == "add" && len(n.Args) > 2 {
						if _, graded := n.Args[1].(*ast.SelectorExpr); graded {
							e = n.Args[0]
						}
					}
				case *ast.CompositeLit: // api.Finding{What: "clock", Grade: ...}, or without its name in a list
					if sel, ok := n.Type.(*ast.SelectorExpr); n.Type != nil && (!ok || sel.Sel.Name != "Finding") {
						break
					}
					for _, x := range n.Elts {
						if pair, ok := x.(*ast.KeyValueExpr); ok && fmt.Sprint(pair.Key) == "What" {
							e = pair.Value
						}
					}
				}
				if s, ok := constant(e, nil); ok {
					names[s] = true
				}
				return true
			})
		}
	}
	if len(names) < 12 {
		t.Errorf("only %d findings were found in the sources: %v", len(names), names)
	}
	for name := range names {
		if !regexp.MustCompile(`(?m)^\|[^|]*` + regexp.QuoteMeta(name)).MatchString(table) {
			t.Errorf("host-check.md lacks a row for %s", name)
		}
	}
}
