// Package vmfield is the table of a VM's fields. hvd/volume enforces its limits, and the CLI, the
// web UI and the manual describe a VM by it. Unlike hvd/volume, it builds on every system.
//
// After a change, run: go test ./hvd/volume/vmfield -update
package vmfield

import (
	"fmt"
	"slices"
	"strings"
)

// Field describes a field of volume.Definition.
type Field struct {
	Name     string // its path in JSON
	Word     string // a shorter name, for command lines and forms
	Type     string
	Min, Max int64 // of a number, a time in seconds, or a length; none if Max is 0
	Choices  []string
	Change   string
	Default  string // in words
	Row      string // its name in duet vm show, if that prints it as it is

	Label, Hint string // in the web UI's forms, which have only the fields with a label
}

// The types. Size is a number that may have a unit, and Object is any JSON.
const Text, Number, Size, Time, Bool, List, Object = "", "number", "size", "time", "bool", "list", "object"

// When a patch may change a field, and when that applies.
const Never, WhileOff, NextStart, AtOnce = "", "while off", "next start", "at once"

// Find returns the field with that name or word. An unknown one is a text: a newer host may have it.
func Find(name string) Field {
	if i := slices.IndexFunc(All, func(f Field) bool { return f.Name == name || f.Word == name }); i >= 0 {
		return All[i]
	}
	return Field{Name: name}
}

// Values says what the field takes.
func (f Field) Values() string {
	switch last := len(f.Choices) - 1; {
	case last == 0:
		return fmt.Sprintf("%q, or nothing", f.Choices[0])
	case last > 0:
		return fmt.Sprintf(`"%s" or %q`, strings.Join(f.Choices[:last], `", "`), f.Choices[last])
	case f.Type == Time:
		return fmt.Sprintf("%ds to %dh", f.Min, f.Max/3600)
	case f.Max > 0:
		return fmt.Sprint(f.Min, " to ", f.Max, map[string]string{Text: " characters", List: " entries", Object: " entries"}[f.Type])
	}
	return map[string]string{Text: "text", Number: "number", Size: "size", Bool: "true or false", List: "list", Object: "JSON"}[f.Type]
}

// CheckNumber refuses a number outside a field's limits.
func CheckNumber[N int | uint32](name string, n N) error {
	if f := Find(name); int64(n) < f.Min || int64(n) > f.Max {
		return fmt.Errorf("%s %d: expected %s", name, n, f.Values())
	}
	return nil
}

// CheckChoice refuses a text that is neither empty nor one of a field's choices.
func CheckChoice(name, text string) error {
	if f := Find(name); text != "" && !slices.Contains(f.Choices, text) {
		return fmt.Errorf("%s %.40q: expected %s", name, text, f.Values())
	}
	return nil
}
