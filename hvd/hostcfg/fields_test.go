package hostcfg

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
)

// paths are the fields of a struct by their names in JSON, those of structs in it as a.b.
func paths(of reflect.Type, before string) (list []string) {
	for of.Kind() == reflect.Pointer {
		of = of.Elem()
	}
	if of.Kind() != reflect.Struct || of.PkgPath() == "net/netip" {
		return []string{before}
	}
	for _, f := range reflect.VisibleFields(of) {
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "-" {
			list = append(list, paths(f.Type, strings.TrimPrefix(before+"."+name, "."))...)
		}
	}
	return list
}

// TestEveryField gives each field of host.json values of the wrong type, and texts that no field takes. The line that refuses it names
// the field, and has an example where the type alone doesn't say what belongs there. No line has a secret.
func TestEveryField(t *testing.T) {
	const strange = `"§ strange §"`
	all := paths(reflect.TypeFor[Config](), "")
	if len(all) < 25 {
		t.Fatalf("only %d fields: %q", len(all), all)
	}
	for _, path := range all {
		refused, secret := 0, strings.Contains(path, "secret") || path == "token" || path == "ups.password" || path == "mirror.witness.code"
		for _, value := range []string{"4711.5", "true", `{"a": 1}`, `[[1]]`, strange, `"192.0.2.1:99999"`} {
			text := value
			parts := strings.Split(path, ".")
			for i := len(parts) - 1; i >= 0; i-- {
				text = fmt.Sprintf("{%q: %s}", parts[i], text)
			}
			_, err := ParseNew([]byte(text))
			if err == nil {
				continue
			}
			refused++
			line := err.Error()
			typed := strings.HasPrefix(line, "line 1, column ") // else another field that belongs to it may be what is missing
			if typed && !strings.Contains(line, path) || strings.Contains(line, "\n") {
				t.Errorf("%s: %s doesn't name the field", text, line)
			}
			if typed && !strings.Contains(line, "true or false") && !strings.Contains(line, "for example") && !strings.Contains(line, "look like") &&
				!strings.Contains(line, "in braces") && !strings.Contains(line, "in brackets") && !secret && !strings.Contains(line, "no such field") {
				t.Errorf("%s: %s has no example", text, line)
			}
			if secret && (strings.Contains(line, "strange") || strings.Contains(line, "4711")) {
				t.Errorf("%s: %s tells the secret", text, line)
			}
		}
		if refused < 4 {
			t.Errorf("%s takes %d of 6 values that aren't for it", path, 6-refused)
		}
	}
}
