package volume

import (
	"errors"
	"reflect"
	"strings"
	"testing"
)

const webJSON = `{"name":"web","memory_mib":512,"disks":[{"name":"root","size_bytes":10485760}],"output":"received","kernel":"untouched","cmdline":"quiet"}`

func TestParseDefinition(t *testing.T) {
	d, err := ParseDefinition([]byte(webJSON))
	must(t, err)
	if d.Name != "web" || d.Slot != AutoSlot || d.Output != OutputReceived || d.Kernel != KernelUntouched || d.Cmdline != "quiet" {
		t.Errorf("%+v", d)
	}
	// As "hvd volume create" and the API get it from an editor of Windows.
	if same, err := ParseDefinition([]byte("\ufeff" + strings.ReplaceAll(webJSON, ",", ",\r\n"))); err != nil || !reflect.DeepEqual(same, d) {
		t.Errorf("with a byte-order mark: %+v, %v", same, err)
	}
	if d, err := ParseDefinition([]byte(`{"name":"web","memory_mib":"4G","disks":[{"name":"root","size_bytes":"20G"}]}`)); err != nil || d.MemoryMiB != 4096 || d.Disks[0].SizeBytes != 20<<30 {
		t.Errorf("sizes with units: %+v, %v", d, err)
	}
	if d, err := ParseDefinition([]byte(`{"name":" web ","mac":"02:12:34:56:78:9a ","disks":[{"name":"root\n"}],"cmdline":" quiet"}`)); err != nil || d.Name != "web" || len(d.MAC) != 17 || d.Disks[0].Name != "root" || d.Cmdline != " quiet" {
		t.Errorf("spaces around names: %+v, %v", d, err)
	}
	for in, want := range map[string]string{
		`{"name":"web","memory":512}`:                     "invalid VM definition: line 1, column 15: memory: there is no such field; did you mean memory_mib?",
		`{"name":"web","disks":[{"name":"a","size":1}]}`:  "disks.size: there is no such field; did you mean size_bytes?",
		"{\"name\":\"web\",\n\"name\":\"db\"}":            "line 2, column 1: name is given twice, here and in line 1",
		`{"name":"web"} {}`:                               "something after the closing bracket",
		`{"name":3}`:                                      `name is 3, and must be a text in quotes, for example "db"`,
		`{"name":"web","disks":[{"size_bytes":"1,5G"}]}`:  `disks.size_bytes: "1,5G" is no size`,
		`{"name":"web","disks":[{"size_bytes":"large"}]}`: `disks.size_bytes: "large" is no size: write a whole number, or one with K, M, G or T behind it, such as 20G`,
		`[]`:                         "it must be an object in braces, {...}, and is a list",
		`{"name":`:                   "ends too early",
		``:                           "invalid VM definition: there is nothing in it",
		strings.Repeat(" ", 1<<20+1): "it has 1048577 bytes, and may have 1048576",
	} {
		if _, err := ParseDefinition([]byte(in)); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60s: got %v, want %q", in, err, want)
		}
	}
}

// TestOldHostsReadDefinitions keeps fields off the volume that the first release doesn't know, since its hosts would refuse all VMs. Such a field is
// written only where a user has set it, and makes its definition Newer, which hosts take only if their partner can read it.
func TestOldHostsReadDefinitions(t *testing.T) {
	for _, c := range []struct {
		of    any
		known string
	}{
		{&Definition{}, "name uuid slot memory_mib mac cid disks output kernel cmdline unprotected"},
		{&DiskDef{}, "name size_bytes state"},
	} {
		var names []string
		value := reflect.ValueOf(c.of).Elem()
		for _, f := range reflect.VisibleFields(value.Type()) {
			value.SetZero()
			switch field := value.FieldByIndex(f.Index); field.Kind() {
			case reflect.String:
				field.SetString("x")
			case reflect.Bool:
				field.SetBool(true)
			case reflect.Int:
				field.SetInt(1)
			case reflect.Slice:
				field.Set(reflect.MakeSlice(f.Type, 1, 1))
			case reflect.Pointer:
				field.Set(reflect.New(f.Type.Elem()))
			}
			name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
			d, ok := c.of.(*Definition)
			if k, isDisk := c.of.(*DiskDef); isDisk {
				d, ok = &Definition{Disks: []DiskDef{*k}}, true
			}
			if name != "-" && (!ok || !d.Newer() || options != "omitempty") {
				names = append(names, name)
			}
		}
		if got := strings.Join(names, " "); got != c.known {
			t.Errorf("%T has the fields %s; hosts of the first release know %s", c.of, got, c.known)
		}
	}
}

func TestCheckDefinition(t *testing.T) {
	good := vm("web", 10)
	good, err := good.complete(nil)
	must(t, err)
	must(t, good.check())
	for _, c := range []struct {
		want   string
		change func(*Definition)
	}{
		{"name:", func(d *Definition) { d.Name = "" }},
		{"name:", func(d *Definition) { d.Name = "Web" }},
		{"name:", func(d *Definition) { d.Name = "9web" }},
		{"name:", func(d *Definition) { d.Name = strings.Repeat("a", 33) }},
		{"uuid", func(d *Definition) { d.UUID = "1" }},
		{"slot 64", func(d *Definition) { d.Slot = 64 }},
		{"memory_mib 1", func(d *Definition) { d.MemoryMiB = 1 }},
		{"mac", func(d *Definition) { d.MAC = "01:00:00:00:00:01" }},
		{"mac", func(d *Definition) { d.MAC = "hello" }},
		{"cid 2", func(d *Definition) { d.CID = 2 }},
		{"output", func(d *Definition) { d.Output = "maybe" }},
		{"cmdline", func(d *Definition) { d.Cmdline = "a\nb" }},
		{"kernel \"new\"", func(d *Definition) { d.Kernel = "new" }},
		{"0 disks", func(d *Definition) { d.Disks = nil }},
		{"two disks", func(d *Definition) { d.Disks = append(d.Disks, d.Disks[0]) }},
		{"size_bytes 20000000000: expected a multiple of 4096, such as 20000002048", func(d *Definition) { d.Disks = []DiskDef{{Name: "root", SizeBytes: 20e9}} }},
		{"size_bytes 5", func(d *Definition) { d.Disks = []DiskDef{{Name: "root", SizeBytes: 5}} }},
		{"disk \"A\"", func(d *Definition) { d.Disks = []DiskDef{{Name: "A", SizeBytes: 1 << 20}} }},
	} {
		d := good
		c.change(&d)
		if err := d.check(); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
}

func TestTwoWithOneName(t *testing.T) {
	v := open(t, newMemory(t, 512).Session("a"))
	first, err := v.create(t.Context(), vm("web", 10))
	must(t, err)
	for _, c := range []struct {
		want   string
		change func(*Definition)
	}{
		{`VM "web": name web is taken by VM "web"`, func(d *Definition) { d.Name = "web" }},
		{"slot 0 is taken", func(d *Definition) { d.Slot = 0 }},
		{"MAC address", func(d *Definition) { d.MAC = strings.ToUpper(first.MAC) }},
		{"CID 3", func(d *Definition) { d.CID = 3 }},
		{"UUID", func(d *Definition) { d.UUID = first.UUID }},
	} {
		d := vm("other", 10)
		c.change(&d)
		if _, err := v.create(t.Context(), d); !errors.Is(err, ErrExists) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
	chosen := vm("chosen", 1)
	chosen.CID = 5 // which is the next slot's, by itself
	_, err = v.create(t.Context(), chosen)
	must(t, err)
	for i := range MaxVMs - 2 {
		_, err := v.create(t.Context(), vm("v"+strings.Repeat("x", i%20)+string(rune('a'+i/20)), 1))
		must(t, err)
	}
	if _, err := v.create(t.Context(), vm("last", 1)); !errors.Is(err, ErrFull) {
		t.Errorf("VM 65: %v", err)
	}
}
