package pair

import (
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
)

// Values are the named values of an event, such as a disk's name. They are immutable, and equal
// under == if they have the same content, so an event can be a map's key. In JSON they are an
// object of strings. The zero value, which events of older releases have, differs from ValuesOf().
type Values struct {
	packed string // sep, then name, sep, value, sep for each, sorted by name
}

const sep = "\x00"

// ValuesOf makes Values from names, each followed by its value, which fmt.Sprint turns into text.
func ValuesOf(pairs ...any) Values { return Values{}.With(pairs...) }

// With returns v with more values, as ValuesOf takes them. They replace those of the same name.
func (v Values) With(pairs ...any) Values {
	list := make([][2]string, 0, 8)
	for i := len(pairs) &^ 1; i > 0; i -= 2 { // backwards: of equal names, pack keeps the first
		list = append(list, [2]string{textOf(pairs[i-2]), textOf(pairs[i-1])})
	}
	for name, value := range v.All() {
		list = append(list, [2]string{name, value})
	}
	return pack(list)
}

func textOf(v any) string {
	s, ok := v.(string)
	if !ok {
		s = fmt.Sprint(v)
	}
	return strings.ReplaceAll(s, sep, " ")
}

func pack(list [][2]string) Values {
	slices.SortStableFunc(list, func(a, b [2]string) int { return strings.Compare(a[0], b[0]) })
	b := append(make([]byte, 0, 128), sep...)
	for i, p := range list {
		if i == 0 || p[0] != list[i-1][0] {
			b = append(append(append(append(b, p[0]...), sep...), p[1]...), sep...)
		}
	}
	return Values{string(b)}
}

// IsZero reports whether v is the zero value.
func (v Values) IsZero() bool { return v.packed == "" }

// Equal is ==, for packages that compare by reflection and refuse unexported fields.
func (v Values) Equal(w Values) bool { return v == w }

// All yields each name and its value, sorted by name.
func (v Values) All() iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for rest := strings.TrimPrefix(v.packed, sep); rest != ""; {
			var name, value string
			name, rest, _ = strings.Cut(rest, sep)
			value, rest, _ = strings.Cut(rest, sep)
			if !yield(name, value) {
				return
			}
		}
	}
}

// Lookup returns the value of that name, and whether there is one.
func (v Values) Lookup(name string) (string, bool) {
	for n, value := range v.All() {
		if n == name {
			return value, true
		}
	}
	return "", false
}

// Get returns the value of that name, or "".
func (v Values) Get(name string) string {
	value, _ := v.Lookup(name)
	return value
}

// String shows the values, for debugging.
func (v Values) String() string { return fmt.Sprintf("%q", maps.Collect(v.All())) }

// MarshalJSON writes an object of strings.
func (v Values) MarshalJSON() ([]byte, error) { return json.Marshal(maps.Collect(v.All())) }

// UnmarshalJSON reads an object of strings.
func (v *Values) UnmarshalJSON(b []byte) error {
	var object map[string]string
	if err := json.Unmarshal(b, &object); err != nil || object == nil {
		return err
	}
	pairs := make([]any, 0, 2*len(object))
	for _, name := range slices.Sorted(maps.Keys(object)) {
		pairs = append(pairs, name, object[name])
	}
	*v = ValuesOf(pairs...)
	return nil
}

// Fill replaces each {name} in a template by its value, in one pass: braces in a value stay text.
// A name that has no value stays as it is, and complete is false.
func (v Values) Fill(template string) (text string, complete bool) {
	return fill(template, v.Lookup)
}

func fill(template string, lookup func(name string) (string, bool)) (text string, complete bool) {
	b := make([]byte, 0, 128)
	for complete = true; ; {
		fixed, rest, more := strings.Cut(template, "{")
		if !more && len(b) == 0 {
			return fixed, complete
		}
		if b = append(b, fixed...); !more {
			return string(b), complete
		}
		var name string
		name, template, _ = strings.Cut(rest, "}")
		value, ok := lookup(name)
		if !ok {
			value, complete = "{"+name+"}", false
		}
		b = append(b, value...)
	}
}
