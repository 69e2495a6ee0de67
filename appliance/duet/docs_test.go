package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/duet-ft/duet/image/tier"
)

// root is the project's directory.
const root = "../.."

// pages reads the project's README files and the manual: people look things up there when something is broken, so what they
// find has to be right.
func pages(t *testing.T) map[string]string {
	t.Helper()
	texts := map[string]string{}
	for _, pattern := range []string{"*.md", "*/*.md", "*/*/*.md"} {
		files, err := filepath.Glob(filepath.Join(root, pattern))
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			name, _ := filepath.Rel(root, file)
			texts[name] = string(text)
		}
	}
	if len(texts) < 15 {
		t.Fatalf("only %d pages were found", len(texts))
	}
	return texts
}

// page reads one page of the manual.
func page(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, "appliance/manual", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

var (
	span     = regexp.MustCompile("`([^`\n]+)`")
	quoted   = regexp.MustCompile(`"[^"]*"`)
	assigned = regexp.MustCompile(`^[A-Z_]+=\S*$`)
)

// told are the command lines of our programs in a page: between backquotes, and in blocks of code.
func told(text string) (lines [][]string) {
	add := func(line string) {
		line, _, _ = strings.Cut(strings.TrimSpace(line), " # ")
		line, _, _ = strings.Cut(line, "  ") // what it does stands behind it
		line = quoted.ReplaceAllStringFunc(line, func(s string) string { return strings.ReplaceAll(s, " ", "_") })
		for piece := range strings.SplitSeq(strings.NewReplacer(" | ", "\n", " || ", "\n", " && ", "\n", "; ", "\n").Replace(line), "\n") {
			words := strings.Fields(piece)
			for len(words) > 0 && (words[0] == "sudo" || assigned.MatchString(words[0])) {
				words = words[1:]
			}
			if i := slices.IndexFunc(words, func(w string) bool { return w == ">" || w == "<" || w == "2>&1" }); i >= 0 {
				words = words[:i]
			}
			if len(words) > 2 && strings.HasSuffix(strings.Join(words[:2], " "), "$(which go)") {
				words = words[1:]
			}
			if len(words) > 2 && (words[0] == "go" || words[0] == "go)") && words[1] == "run" {
				words = append([]string{strings.TrimPrefix(words[2], "./appliance/")}, words[3:]...)
			}
			if len(words) > 1 && slices.Contains([]string{"duet", "hvd", "./hvd", "./image", "make"}, words[0]) {
				for one := range strings.SplitSeq(words[1], "|") { // start|stop db
					lines = append(lines, append([]string{strings.TrimPrefix(words[0], "./"), one}, words[2:]...))
				}
			}
		}
	}
	fenced := false
	for line := range strings.Lines(text) {
		switch {
		case strings.HasPrefix(line, "```"):
			fenced = !fenced
		case fenced, strings.HasPrefix(line, "    "):
			add(strings.ReplaceAll(line, "$(which go)", "go"))
		default:
			for _, m := range span.FindAllStringSubmatch(strings.ReplaceAll(line, `\|`, "|"), -1) {
				add(m[1])
			}
		}
	}
	return lines
}

// synopses is how programs' usages say that commands are called, by the commands' names. A command may have several.
type synopses map[string][][]string

// usageLine is a command in a usage or in a program's comment, up to what it does.
var usageLine = regexp.MustCompile("(?m)(?:^//\t|^  |`  )(?:go run \\./)?((?:hvd|image) [a-z].*?)(?:   .*)?$")

// programs reads the usages of hvd and image from their sources: neither can be imported here.
func programs(t *testing.T) synopses {
	t.Helper()
	s := synopses{}
	for _, file := range []string{"hvd/main.go", "hvd/playback/*.go", "hvd/daemon/volumecmd/volumecmd.go", "image/main.go"} {
		files, err := filepath.Glob(filepath.Join(root, file))
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range files {
			text, err := os.ReadFile(f)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range usageLine.FindAllStringSubmatch(string(text), -1) {
				words := strings.Fields(m[1])
				name := strings.Join(words[:2], " ")
				if words[1] == "volume" || words[1] == "disk" {
					name = strings.Join(words[:3], " ")
				}
				s[name] = append(s[name], words)
			}
		}
	}
	if len(s) < 15 {
		t.Fatalf("only %d commands were found in the sources: %v", len(s), s)
	}
	s["hvd vm"] = append(s["hvd vm"], strings.Fields("hvd vm [--locator KIND] [NAME]")) // for tests
	return s
}

// volumeFlags are what VOLUME stands for in hvd's usage.
const volumeFlags = "--portal ADDRESS --target NAME --lun N --user NAME --secret SECRET --portal2 ADDRESS " +
	"--target-user NAME --target-secret SECRET --digests --file IMAGE --block-size N"

// hidden are flags that a synopsis leaves out, since the command's own help has them.
var hidden = map[string]string{"image perm": "-portal2 ADDRESS -target-user NAME -target-secret SECRET -digests"}

// fits says why a command line doesn't fit a synopsis; nil if it does.
func fits(line, synopsis []string, n int) error {
	text := strings.ReplaceAll(strings.Join(synopsis[n:], " "), "[:PORT]", "")
	text += " " + hidden[strings.Join(synopsis[:n], " ")]
	text = strings.Replace(text, "VOLUME", "[ "+volumeFlags+" ]", 1)
	value, least, most, depth := map[string]bool{}, 0, 0, 0
	words := strings.Fields(strings.NewReplacer("[", " [ ", "]", " ] ").Replace(text))
	for i := 0; i < len(words); i++ {
		switch w := words[i]; {
		case w == "[":
			depth++
		case w == "]":
			depth--
		case w == "|":
		case w[0] == '-':
			value[strings.TrimLeft(w, "-")] = i+1 < len(words) && words[i+1] >= "A" && words[i+1] < "["
			if value[strings.TrimLeft(w, "-")] {
				i++
			}
		default:
			most++
			if depth == 0 {
				least++
			}
		}
	}
	given := 0
	rest := strings.Fields(strings.NewReplacer("[", " ", "]", " ", "VOLUME", "").Replace(strings.Join(line[n:], " ")))
	for i := 0; i < len(rest); i++ {
		if rest[i][0] != '-' || rest[i] == "-" {
			given++
			continue
		}
		takes, known := value[strings.TrimLeft(rest[i], "-")]
		if !known {
			return fmt.Errorf("it has no flag %s", rest[i])
		}
		if takes {
			i++
		}
	}
	if given < least || given > most {
		return fmt.Errorf("%d arguments, and it takes %d to %d", given, least, most)
	}
	return nil
}

// check says why a command line of duet, hvd or image is none that they take; nil if it is one.
func (s synopses) check(line []string) error {
	if line[0] == "duet" {
		return checkDuet(line[1:])
	}
	if line[1] == "help" {
		return nil
	}
	name := strings.Join(line[:min(2, len(line))], " ")
	if len(line) > 2 && (line[1] == "volume" || line[1] == "disk") {
		name = strings.Join(line[:3], " ")
	}
	n := len(strings.Fields(name))
	if n == len(line) { // its name alone, in a sentence
		for known := range s {
			if known == name || strings.HasPrefix(known, name+" ") {
				return nil
			}
		}
	}
	err := errors.New("there is no such command")
	for _, synopsis := range s[name] {
		if err = fits(line, synopsis, n); err == nil {
			return nil
		}
	}
	return err
}

// checkDuet has duet's own parser read a command line, which may be a synopsis or a name alone.
func checkDuet(line []string) error {
	tree := newTree(env{})
	words := strings.Fields(strings.NewReplacer("[", "", "]", "").Replace(strings.Join(line, " ")))
	cmd, rest, _ := tree.root.Find(tree.normalize(words))
	cmd.InitDefaultHelpFlag()                                                         // which also adds the global flags
	err := cmd.Flags().ParseAll(rest, func(*pflag.Flag, string) error { return nil }) // values may be placeholders
	if err == nil {
		err = tree.unknown(cmd, cmd.Flags().Args())
	}
	c, declared := tree.declared[cmd]
	if err != nil || !declared || cmd.Flags().NArg() == 0 {
		return err
	}
	return c.check(env{args: cmd.Flags().Args()})
}

// checkMake looks targets up in the Makefile, and what is set behind them.
func checkMake(makefile string, words []string) error {
	for _, w := range words {
		if name, _, set := strings.Cut(strings.Trim(w, "[]"), "="); set {
			if !strings.Contains(makefile, "$("+name+")") {
				return fmt.Errorf("the Makefile uses no %s", name)
			}
		} else if w != "tinyconfig" && !regexp.MustCompile(`(?m)^(run\.)?`+regexp.QuoteMeta(w)+`(:| +=)`).MatchString(makefile) {
			return fmt.Errorf("the Makefile has no target %s", w)
		}
	}
	return nil
}

// TestCommandLines expects that each command line in the pages is one that the programs take.
func TestCommandLines(t *testing.T) {
	tier.In(t, "check")
	usages := programs(t)
	makefile, err := os.ReadFile(filepath.Join(root, "Makefile"))
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]int{}
	for name, text := range pages(t) {
		for _, line := range told(text) {
			found[line[0]]++
			var err error
			if line[0] == "make" {
				err = checkMake(string(makefile), line[1:])
			} else {
				err = usages.check(line)
			}
			if err != nil {
				t.Errorf("%s has %q: %v", name, strings.Join(line, " "), err)
			}
		}
	}
	if found["duet"] < 100 || found["hvd"] < 10 || found["image"] < 10 || found["make"] < 5 {
		t.Errorf("too few command lines were found: %v", found)
	}
}

// TestWrongLines has lines that no program takes told from those that it does.
func TestWrongLines(t *testing.T) {
	tier.In(t, "check")
	usages := programs(t)
	for text, right := range map[string]bool{
		"`duet vm switchover db`": true, "`duet vm swap db`": false, "`duet vm switchover`": true, "`duet disk grow db`": false,
		"`duet --host a host restart --force`": true, "`duet host restart --now`": false, "`duet update schedule off`": true,
		"`hvd volume check --portal a --target b`": true, "`hvd volume check --port a`": false, "`hvd volume mend`": false,
		"    sudo $(which go) run ./image flash -image a.img /dev/sdX  # writes it": true, "`go run ./image flash`": true, "`go run ./image flash -f x`": false,
	} {
		lines := told(text)
		if len(lines) != 1 {
			t.Errorf("%s: %q was read", text, lines)
		} else if err := usages.check(lines[0]); (err == nil) != right {
			t.Errorf("%s: %v", text, err)
		}
	}
}
