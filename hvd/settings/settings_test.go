package settings

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"
	"unicode/utf8"
)

type disk struct {
	Name      string `json:"name"`
	SizeBytes uint64 `json:"size_bytes" settings:"bytes" example:"21474836480"`
}

type machine struct {
	Name      string     `json:"name" example:"\"db\""`
	MemoryMiB int        `json:"memory_mib" settings:"mib" example:"2048"`
	Disks     []disk     `json:"disks"`
	Token     string     `json:"token" settings:"secret"`
	On        bool       `json:"on"`
	Address   netip.Addr `json:"address" example:"\"192.0.2.1\""`
	More      *disk      `json:"more"`
}

const clean = "{\n  \"name\": \"dbä\",\n  \"memory_mib\": 2048,\n  \"disks\": [{\"name\": \"root\", \"size_bytes\": 1048576}]\n}\n"

func inUTF16(order binary.AppendByteOrder, text string) (b []byte) {
	for _, u := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, u)
	}
	return b
}

// TestAsEditorsSave has the same settings in each form that an editor gives them.
func TestAsEditorsSave(t *testing.T) {
	want := machine{Name: "dbä", MemoryMiB: 2048, Disks: []disk{{"root", 1 << 20}}}
	for name, b := range map[string][]byte{
		"as it is":             []byte(clean),
		"byte-order mark":      []byte("\ufeff" + clean),
		"UTF-16 LE, mark":      inUTF16(binary.LittleEndian, "\ufeff"+clean),
		"UTF-16 BE, mark":      inUTF16(binary.BigEndian, "\ufeff"+clean),
		"UTF-16 LE":            inUTF16(binary.LittleEndian, clean),
		"UTF-16 BE":            inUTF16(binary.BigEndian, clean),
		"CRLF":                 []byte(strings.ReplaceAll(clean, "\n", "\r\n")),
		"CR":                   []byte(strings.ReplaceAll(clean, "\n", "\r")),
		"no end of line":       []byte(strings.TrimSpace(clean)),
		"empty lines":          []byte("\n\n" + strings.ReplaceAll(clean, "\n", "\n\n")),
		"names in capitals":    []byte(strings.Replace(clean, "memory_mib", "Memory_MiB", 1)),
		"sizes with units":     []byte(strings.NewReplacer("2048", `"2 GiB"`, "1048576", `"1M"`).Replace(clean)),
		"sizes in quotes":      []byte(strings.NewReplacer("2048", `"2048"`, "1048576", `"1048576"`).Replace(clean)),
		"nothing for a field":  []byte(strings.Replace(clean, "{", `{"more": null, `, 1)),
		"escapes":              []byte(strings.Replace(clean, "ä", `\u00e4`, 1)),
		"no spaces in between": []byte(strings.NewReplacer("\n", "", " ", "").Replace(clean)),
	} {
		var got machine
		if err := Decode(b, &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
		if text, err := Clean(b); err != nil || !json.Valid(text) {
			t.Errorf("%s: cleaned it is %q, %v", name, text, err)
		}
	}
}

// TestRefused has what people type, and the line that they get.
func TestRefused(t *testing.T) {
	for _, c := range []struct{ in, want string }{
		{"", "there is nothing in it: it must be a JSON object in braces, {...}"},
		{" \r\n", "there is nothing in it: it must be a JSON object in braces, {...}"},
		{"{\n\"name\": \"db\",\n}", "line 2, column 13: there is a comma before the closing bracket: remove it"},
		{"{\"disks\": [{\"name\": \"a\"},]}", "line 1, column 25: there is a comma before the closing bracket: remove it"},
		{"{\n“name”: \"db\"}", `line 2, column 1: the quote “ is typographic: type the straight one, ", instead`},
		{"{\"name\": “db”}", `line 1, column 10: the quote “ is typographic: type the straight one, ", instead`},
		{"{\"name\": \"db”, \"on\": true}", `line 1, column 13: the quote ” is typographic: type the straight one, ", instead`},
		{"{\"name\": \"db”\n}", `line 1, column 13: the quote ” is typographic: type the straight one, ", instead`},
		{"{'name': 'db'}", `line 1, column 2: texts stand in double quotes: type " instead of '`},
		{"```json\n{}\n```", "line 1, column 1: the marks ``` around the text, from a page or a chat, aren't JSON: remove their lines"},
		{"{}\n```", "line 2, column 1: the marks ``` around the text, from a page or a chat, aren't JSON: remove their lines"},
		{"{name: \"db\"}", `line 1, column 2: names stand in quotes: "name"`},
		{"{\"name\": db}", `line 1, column 10: texts stand in quotes: "db"`},
		{"{\"name\" = \"db\"}", `line 1, column 8: a colon belongs between the name and its value: "name": ...`},
		{"{\"name\" \"db\"}", `line 1, column 8: a colon belongs between the name and its value: "name": ...`},
		{"{\n\"name\": \"db\"\n\"on\": true}", "line 2, column 13: there is no comma behind this value: add one"},
		{"{\"name\": \"db\"; \"on\": true}", "line 1, column 14: type a comma instead of the semicolon"},
		{"{\"name\": \"db\n\"}", `line 1, column 10: the text that begins here has no closing quote on its line: add "`},
		{"{\"name\": \"C:\\disk\"}", `line 1, column 13: a backslash in a text must be written twice: \\`},
		{"{\"name\": \"a\tb\"}", `line 1, column 12: there is a tab or another control character in a text: remove it, or write \t for a tab`},
		{"{\"on\": True}", "line 1, column 8: write true instead of True"},
		{"{\"on\": no}", "line 1, column 8: write false instead of no"},
		{"{\"memory_mib\": 2G}", `line 1, column 16: 2G is no number: what has letters must stand in quotes, "2G"`},
		{"{\"memory_mib\": 2,048}", "line 1, column 16: a number has nothing between its digits: write 2048"},
		{"{\"memory_mib\": 2.048.000}", "line 1, column 16: 2.048.000 is no number: write its digits alone, without anything between them"},
		{"{\"memory_mib\": 02048}", "line 1, column 16: 02048 has a zero in front: write it without"},
		{"{\"memory_mib\": +5}", "line 1, column 16: +5 is no number: it must begin with a digit"},
		{"{\"memory_mib\": }", "line 1, column 16: something is missing in front of }"},
		{"{ // the database\n\"name\": \"db\"}", "line 1, column 3: JSON has no comments: remove it"},
		{"{\"name\":\u00a0\"db\"}", "line 1, column 9: there is an invisible character (U+00A0): delete it, and type a space if one belongs there"},
		{"{\n\"disks\": [\n{\"name\": \"a\"}", "line 3, column 14: it ends too early: the [ of line 2 is never closed by ]"},
		{"{\"disks\": [}", "line 1, column 12: something is missing in front of }"},
		{"{\"disks\": [{\"name\": \"a\"]}", "line 1, column 24: ] doesn't close the { of line 1"},
		{"{}}", "line 1, column 3: there is one } too many: remove it"},
		{"{} {}", "line 1, column 4: there is something after the closing bracket: remove it"},
		{"name: db", `line 1, column 1: texts stand in quotes: "name"`},
		{"\"name\": \"db\"", "line 1, column 1: it must begin with a brace, {, and end with one"},
		{"[]", "line 1, column 1: it must be an object in braces, {...}, and is a list"},
		{"null", "line 1, column 1: it must be an object in braces, {...}, and is null"},
		{"{\"name\": \"db\xe4\"}", `line 1, column 13: byte 0xe4 isn't UTF-8: the file is in an older encoding, such as Windows-1252, and what this character is can't be told; save the file again as "UTF-8"`},
		{"{\x00\x00\x00", `the text is in UTF-32, or not a text: save the file again as "UTF-8"`},
		{"\xff\xfe{\x00}", `line 1, column 2: the text, in UTF-16, is cut off: save the file again as "UTF-8"`},
		{"\xff\xfe\x00\xd8", `line 1, column 1: the text is damaged here, in UTF-16: save the file again as "UTF-8"`},

		{"{\"memory\": 5}", "line 1, column 2: memory: there is no such field; did you mean memory_mib? The others are more, name, on, disks, token, address"},
		{"{\"disks\": [{\"size\": 5}]}", "line 1, column 13: disks.size: there is no such field; did you mean size_bytes? The others are name"},
		{"{\"hidden\": 5}", "line 1, column 2: hidden: there is no such field; there are token, name, disks, on, address, more, memory_mib"},
		{"{\"name\": \"a\",\n\"NAME\": \"b\"}", "line 2, column 1: name is given twice, here and in line 1: remove one"},
		{"{\"name\": 5}", `line 1, column 10: name is 5, and must be a text in quotes, for example "db"`},
		{"{\"token\": 4711}", "line 1, column 11: token is a number, and must be a text in quotes"},
		{"{\"on\": \"true\"}", `line 1, column 8: on is "true", and must be true or false, without quotes`},
		{"{\"disks\": {}}", "line 1, column 11: disks is an object, and must be a list in brackets, [...]"},
		{"{\"memory_mib\": 1.5}", "line 1, column 16: memory_mib is 1.5, and must be a whole number, without quotes, for example 2048"},
		{"{\"memory_mib\": 99999999999999999999}", "line 1, column 16: memory_mib is 99999999999999999999, and must be a whole number, without quotes, for example 2048"},
		{"{\"memory_mib\": \"99999999TB\"}", "line 1, column 16: memory_mib: 99999999TB is too large"},
		{"{\"memory_mib\": \"100K\"}", "line 1, column 16: memory_mib: 100K is no whole number of MiB"},
		{"{\"disks\": [{\"size_bytes\": \"much\"}]}", `line 1, column 27: disks.size_bytes: "much" is no size: write a whole number, or one with K, M, G or T behind it, such as 20G`},
		{"{\"disks\": [{\"size_bytes\": \"99999999999T\"}]}", "line 1, column 27: disks.size_bytes: 99999999999T is too large"},
		{"{\"address\": \"router\"}", `line 1, column 13: address is "router", and must look like "192.0.2.1"`},
	} {
		got := machine{Name: "before"}
		err := Decode([]byte(c.in), &got)
		var fault *Error
		if !errors.As(err, &fault) || err.Error() != c.want {
			t.Errorf("%q:\n got %v\nwant %v", c.in, err, c.want)
		}
		if got.Name != "before" {
			t.Errorf("%q changed what it was refused for", c.in)
		}
	}
}

// TestDeep has a message about what is deep inside stay short.
func TestDeep(t *testing.T) {
	const depth = 9000
	text := strings.Repeat(`{"`+strings.Repeat("k", 90)+`":`, depth) + `{"a": 1, "a": 2}` + strings.Repeat("}", depth)
	if _, err := Clean([]byte(text)); err == nil || len(err.Error()) > 2*maxPath || !strings.Contains(err.Error(), "is given twice") {
		t.Errorf("%v", err)
	}
}

// TestSecretsStandInNoMessage has people forget the quotes around a secret: errors are logged, and shown on the host's screen.
func TestSecretsStandInNoMessage(t *testing.T) {
	for _, in := range []string{"hunter47", "47hunter", "0047", "47,47", "47.47.47", "+47", "47", "[47]", "on47"} {
		for _, field := range []string{"token", "Token"} {
			err := Decode([]byte(fmt.Sprintf("{%q: %s}", field, in)), new(machine))
			if err == nil || strings.Contains(err.Error(), "47") || strings.Contains(err.Error(), "hunter") {
				t.Errorf("%s: %v", in, err)
			}
		}
	}
}

func TestSize(t *testing.T) {
	for in, want := range map[string]uint64{
		"0": 0, "512": 512, "20G": 20 << 30, "20g": 20 << 30, "20GiB": 20 << 30, " 20 Gi ": 20 << 30, "3K": 3 << 10, "7M": 7 << 20, "1T": 1 << 40,
		"4GB": 4 << 30, "512 mb": 512 << 20, "1.5G": 1536 << 20, ".5TB": 512 << 30, "2.0G": 2 << 30, "1.3G": 340788 * 4096,
	} {
		if got, err := Size(in); got != want || err != nil {
			t.Errorf("%q: %d, %v", in, got, err)
		}
	}
	for _, in := range []string{"", "G", "-1", "1.5", "1,5G", "1.G", "1e3G", "16777215.9999999999T", "20Gbit", "1P", "99999999999T", "99999999999999999999", "1 2"} {
		if got, err := Size(in); err == nil {
			t.Errorf("%q: %d", in, got)
		}
	}
}

// FuzzSize wants memory to be what a disk of that size would be, rounded up to MiB.
func FuzzSize(f *testing.F) {
	for _, seed := range []string{"4", "1.3", ".001", "17179869183.9999"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, number string) {
		n, err := Size(number + "GB")
		if err != nil || n > 1<<63 {
			return
		}
		if mib, err := size(number+"G", 1<<20); err != nil || n%4096 != 0 || mib != (n+1<<20-1)>>20 {
			t.Errorf("%qG: %d bytes, but %d MiB, %v", number, n, mib, err)
		}
	})
}

// FuzzDecode has encoding/json as its measure: what that accepts, and neither has a field twice nor isn't UTF-8, gives the same
// value; what it refuses is refused, but for sizes with units.
func FuzzDecode(f *testing.F) {
	for _, seed := range []string{
		clean, "\ufeff{}", `{"disks": [{}, null], "more": {"name": "x"}}`, `{"name": "\ud800", "on": null}`, "{“a”: 1}", `{"a": [1, 2,]}`, `{"memory_mib": "4G"}`,
		"{\"Name\": \"a\", \"name\": 1e5}", `{"address": "::1"}`, `{"a": -0.5e+7, "b": [[], {}]}`, `{"ſ": "K"}`, "{\"a\x00\": 1}",
	} {
		f.Add([]byte(seed))
		f.Add(inUTF16(binary.LittleEndian, seed))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var loose any
		err := Decode(b, &loose)
		if err != nil && strings.ContainsAny(err.Error(), "\n\x00") {
			t.Errorf("%q: an error that is no line: %q", b, err)
		}
		if !utf8.Valid(b) || strings.ContainsRune(string(b), 0) || strings.HasPrefix(string(b), "\ufeff") {
			return
		}
		twice := err != nil && strings.Contains(err.Error(), "is given twice")
		var want any
		if wrong := json.Unmarshal(b, &want); (wrong == nil) != (err == nil) && !twice {
			t.Errorf("%q: %v, and encoding/json says %v", b, err, wrong)
		} else if err == nil && !reflect.DeepEqual(loose, want) {
			t.Errorf("%q: %v, and encoding/json has %v", b, loose, want)
		}
		var m, strict machine
		if Decode(b, &m) != nil {
			return
		}
		d := json.NewDecoder(strings.NewReader(string(b)))
		d.DisallowUnknownFields()
		if err := d.Decode(&strict); err == nil && !reflect.DeepEqual(m, strict) {
			t.Errorf("%q: %+v, and encoding/json has %+v", b, m, strict)
		}
	})
}
