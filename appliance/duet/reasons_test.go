package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/eventtext"
	"github.com/duet-ft/duet/image/tier"
)

const generated = "<!-- generated: go test ./appliance/duet -run Reasons -update -->\n"

// eventsPage is the manual's page about events, made from the hosts' sentences. It has each
// event's code once, under the highest importance that it can have, and adds it to listed.
func eventsPage(listed map[string]bool) string {
	names := strings.NewReplacer("{vm}", "db", "{here}", "host a", "{there}", "host b", "{peer}", "b", "|", `\|`)
	optional, value := regexp.MustCompile(`\[.*\]`), regexp.MustCompile(`\{(\w+)\}`)
	words := func(s string) string {
		s = value.ReplaceAllString(names.Replace(optional.ReplaceAllString(s, "")), "*$1*")
		if rest, ok := strings.CutPrefix(s, "host"); ok {
			return "Host" + rest
		}
		return s
	}
	var problems, changes, details []string
	all := eventtext.All()
	slices.Reverse(all) // a code's general sentence is its last
	for _, importance := range []string{api.ImportantOutage, api.ImportantRisk, api.ImportantChange, api.ImportantDetail} {
		for _, s := range all {
			if s.Importance != importance || listed[string(s.Reason)] {
				continue
			}
			listed[string(s.Reason)] = true
			code := "`" + string(s.Reason) + "`"
			if s.Cause != "" {
				code += "†"
			}
			switch item := fmt.Sprintf("- %s %s\n", code, words(s.Text)); importance {
			case api.ImportantChange:
				changes = append(changes, item)
			case api.ImportantDetail:
				details = append(details, item)
			default:
				problems = append(problems, fmt.Sprintf("| %s | %s | %s |\n", code, words(s.Text), words(s.Cure)))
			}
		}
	}
	slices.Sort(problems)
	slices.Sort(changes)
	slices.Sort(details)
	return strings.ReplaceAll(`# Events

The web UI and ~duet events~ list events. In ~duet events --json~ each has a code in ~reason~, its [cause](reasons.md) in ~cause_reason~, and named
~values~ (strings; events of older releases have none). ~text~, ~meaning~ and ~cure~ are made from these for people, and may be reworded.

    duet events --json | jq -r 'select(.reason == "disk-waits") | .values.disk'

Below, db is the VM, a the reporting host and b its partner. *Italics* are values, and *why* is the cause. †: the code's worst case; other causes read differently.

`, "~", "`") + generated + "\n## Outages and risks\n\n| code | message | what to do |\n| --- | --- | --- |\n" + strings.Join(problems, "") +
		"\n## Changes\n\n" + strings.Join(changes, "") +
		"\n## Details\n\nIntermediate steps, which `duet events --details` shows. They need no action. Requests are in the audit log; only older releases wrote them as events.\n\n" + strings.Join(details, "")
}

// reasonsPage is the manual's page about the other codes, made from the constants and their
// comments.
func reasonsPage(t *testing.T, events map[string]bool) string {
	var b strings.Builder
	b.WriteString(strings.ReplaceAll(`# Reason codes

Scripts should decide by codes, not by texts. A code keeps its meaning; later releases may add codes. They are in an event's ~cause_reason~, a VM's ~error_reason~,
a host's ~trouble_reason~ and ~session_reason~, and the ~reason~ of an error, a component or an import's finding. [Events' codes](events.md) appear there too.

`, "~", "`") + generated)
	seen := map[string]bool{}
	for _, name := range []string{"ftlink/pair/reason.go", "hvd/api/reason.go", "hvd/api/component.go", "hvd/boot/moving/reason.go"} {
		f, err := parser.ParseFile(token.NewFileSet(), filepath.Join(root, name), nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range f.Decls {
			group, ok := d.(*ast.GenDecl)
			if !ok || group.Tok != token.CONST || fmt.Sprint(group.Specs[0].(*ast.ValueSpec).Type) != "Reason" {
				continue
			}
			title, _, _ := strings.Cut(strings.Join(strings.Fields(group.Doc.Text()), " "), ".")
			rows := ""
			for _, s := range group.Specs {
				v := s.(*ast.ValueSpec)
				code, err := strconv.Unquote(v.Values[0].(*ast.BasicLit).Value)
				meaning := strings.TrimSpace(v.Comment.Text())
				switch {
				case err != nil || meaning == "" || seen[code]:
					t.Errorf("%s: %s has no meaning, or its code %q is there twice", name, v.Names[0], code)
				case events[code]:
				case strings.Contains(title, "events"):
					t.Errorf("%s: hvd/api/eventtext has no sentence for the event %s", name, code)
				default:
					rows += fmt.Sprintf("- `%s` %s\n", code, meaning)
				}
				seen[code] = true
			}
			if rows != "" {
				fmt.Fprintf(&b, "\n## %s\n\n%s", title, rows)
			}
		}
	}
	return b.String()
}

// TestManualHasReasons compares the pages about events and reason codes with the source.
func TestManualHasReasons(t *testing.T) {
	tier.In(t, "check")
	listed := map[string]bool{}
	events := eventsPage(listed)
	for name, want := range map[string]string{"events.md": events, "reasons.md": reasonsPage(t, listed)} {
		if *writePages {
			write(t, name, want)
		}
		if page(t, name) != want {
			t.Errorf("%s isn't what the source has; run go test ./appliance/duet -run Reasons -update", name)
		}
	}
}

// TestManualSaysWhyNoSwitchover: the API's page has each code with which the protocol turns a switchover down.
func TestManualSaysWhyNoSwitchover(t *testing.T) {
	tier.In(t, "check")
	codes := map[string]string{}
	look := func(name string, see func(ast.Node) bool) {
		f, err := parser.ParseFile(token.NewFileSet(), filepath.Join(root, "ftlink/pair", name), nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(f, see)
	}
	look("reason.go", func(n ast.Node) bool {
		if s, ok := n.(*ast.ValueSpec); ok && len(s.Values) == 1 {
			if code, ok := s.Values[0].(*ast.BasicLit); ok {
				codes[s.Names[0].Name] = strings.Trim(code.Value, `"`)
			}
		}
		return true
	})
	_, section, _ := strings.Cut(page(t, "api.md"), "### Why wasn't a VM switched over?")
	section, _, _ = strings.Cut(section, "\n### ")
	found := 0
	look("switchover.go", func(n ast.Node) bool {
		switch f := n.(type) {
		case *ast.FuncDecl:
			return f.Name.Name == "hindrance"
		case *ast.GenDecl:
			return false
		}
		if name, ok := n.(*ast.Ident); ok && codes[name.Name] != "" {
			found++
			if !strings.Contains(section, "`"+codes[name.Name]+"`") {
				t.Errorf("api.md doesn't say what a script does when a switchover is refused with %q", codes[name.Name])
			}
		}
		return true
	})
	if found == 0 {
		t.Error("hindrance in ftlink/pair/switchover.go has no reasons")
	}
}
