package released

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Output is what a script sees of a command.
type Output struct {
	Exit           int
	Stdout, Stderr string
}

// Difference is how one stream of a command has changed since the release.
type Difference struct {
	Command string
	Stream  string // exit, stdout or stderr
	Lines   string // "- " before each line that is gone, and "+ " before each new one
}

// String returns the difference as an entry for ParsePermitted that lacks only its reason.
func (d Difference) String() string {
	return fmt.Sprintf("duet %s\n%s\n%s", d.Command, d.Stream, d.Lines)
}

// Mask replaces a value that varies between two runs of the same program.
type Mask struct {
	Command *regexp.Regexp // the command lines that it applies to
	Value   *regexp.Regexp // JSON is matched as lines of the form .vms[0].name = "db"
	With    string         // as for Regexp.ReplaceAllString
}

// Compare returns the differences between the release's output and the present one.
// JSON objects may have gained fields.
func Compare(command string, was, is Output, masks []Mask) (list []Difference) {
	was.Stdout, is.Stdout = flattenBoth(was.Stdout, is.Stdout)
	lines := func(text string) []string {
		for _, m := range masks {
			if m.Command.MatchString(command) {
				text = m.Value.ReplaceAllString(text, m.With)
			}
		}
		return slices.Collect(strings.Lines(text))
	}
	for _, d := range []Difference{
		{command, "exit", diff([]string{fmt.Sprintln(was.Exit)}, []string{fmt.Sprintln(is.Exit)})},
		{command, "stdout", diff(lines(was.Stdout), lines(is.Stdout))},
		{command, "stderr", diff(lines(was.Stderr), lines(is.Stderr))},
	} {
		if d.Lines != "" {
			list = append(list, d)
		}
	}
	return list
}

// diff lists the lines outside a longest common subsequence.
func diff(was, is []string) string {
	if slices.Equal(was, is) {
		return ""
	}
	common := make([][]int, len(was)+1) // its length for was[i:] and is[j:]
	for i := len(was); i >= 0; i-- {
		common[i] = make([]int, len(is)+1)
		for j := len(is) - 1; j >= 0 && i < len(was); j-- {
			common[i][j] = max(common[i+1][j], common[i][j+1])
			if was[i] == is[j] {
				common[i][j] = common[i+1][j+1] + 1
			}
		}
	}
	var b strings.Builder
	add := func(sign, line string) {
		if !strings.HasSuffix(line, "\n") {
			line += " (no newline)\n"
		}
		b.WriteString(sign + line)
	}
	for i, j := 0, 0; i < len(was) || j < len(is); {
		switch {
		case i < len(was) && j < len(is) && was[i] == is[j]:
			i, j = i+1, j+1
		case j == len(is) || i < len(was) && common[i+1][j] >= common[i][j+1]:
			add("- ", was[i])
			i++
		default:
			add("+ ", is[j])
			j++
		}
	}
	return b.String()
}

// flattenBoth turns two sequences of JSON values into a line for each field, without the fields
// that only the second has. Other text is returned as it is.
func flattenBoth(was, is string) (string, string) {
	old, now := decodeAll(was), decodeAll(is)
	if old == nil || now == nil {
		return was, is
	}
	dropGained(old, now)
	text := func(raw string, values []any) string {
		var b strings.Builder
		// A script may read a value from each line, or search indented lines for a field.
		fmt.Fprintln(&b, "one value a line:", strings.Count(raw, "\n") == len(values))
		for _, v := range values {
			flatten(&b, "", v)
		}
		return b.String()
	}
	return text(was, old), text(is, now)
}

func decodeAll(text string) (values []any) {
	if !strings.HasPrefix(text, "{") && !strings.HasPrefix(text, "[") {
		return nil
	}
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	for {
		var v any
		switch err := d.Decode(&v); {
		case errors.Is(err, io.EOF):
			return values
		case err != nil:
			return nil
		}
		values = append(values, v)
	}
}

func dropGained(was, is any) {
	switch now := is.(type) {
	case map[string]any:
		old, _ := was.(map[string]any)
		for name := range now {
			if _, had := old[name]; !had {
				delete(now, name)
			}
			dropGained(old[name], now[name])
		}
	case []any:
		old, _ := was.([]any)
		for i := range min(len(old), len(now)) {
			dropGained(old[i], now[i])
		}
	}
}

func flatten(w io.Writer, path string, value any) {
	object, _ := value.(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(object)) {
		flatten(w, path+"."+name, object[name])
	}
	array, _ := value.([]any)
	for i, element := range array {
		flatten(w, fmt.Sprintf("%s[%d]", path, i), element)
	}
	if len(object)+len(array) == 0 {
		text, _ := json.Marshal(value) // It came from JSON.
		fmt.Fprintf(w, "%s = %s\n", path, text)
	}
}

// Paragraphs splits a file at its empty lines, and drops the lines that begin with #.
func Paragraphs(text string) (all [][]string) {
	for paragraph := range strings.SplitSeq(text, "\n\n") {
		lines := slices.DeleteFunc(strings.Split(paragraph, "\n"), func(line string) bool {
			return line == "" || line[0] == '#'
		})
		if len(lines) > 0 {
			all = append(all, lines)
		}
	}
	return all
}

var permittedEntry = regexp.MustCompile(
	`^duet (.*)\n(exit|stdout|stderr)\n((?:[-+] .*\n)+)reason: \S.*(?:\n  .*)*$`)

// ParsePermitted reads a list of differences. Each is a paragraph as Difference.String returns it,
// followed by "reason: " and a text whose further lines are indented.
func ParsePermitted(text string) (list []Difference, err error) {
	for _, lines := range Paragraphs(text) {
		m := permittedEntry.FindStringSubmatch(strings.Join(lines, "\n"))
		if m == nil {
			return nil, fmt.Errorf("%q: expected a command, a stream, lines and a reason", lines[0])
		}
		list = append(list, Difference{m[1], m[2], m[3]})
	}
	return list, nil
}

// Without returns the differences of a list that the other list doesn't have.
func Without(list, other []Difference) []Difference {
	return slices.DeleteFunc(slices.Clone(list), func(d Difference) bool {
		return slices.Contains(other, d)
	})
}
