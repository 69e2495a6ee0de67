package volume

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
)

// withFields is the definition of a small VM that has further fields.
func withFields(name, fields string) (Definition, error) {
	return ParseDefinition(fmt.Appendf(nil, `{"name": %q, "memory_mib": 64, "disks": [{"name": "root", "size_bytes": "1M"}], %s}`, name, fields))
}

// TestStartAsPeopleWriteIt: each way to write it gives the same definition, or one line with the cause.
func TestStartAsPeopleWriteIt(t *testing.T) {
	clean, err := withFields("web", `"start": {"after": ["db", "dns"], "delay": "1m30s", "timeout": "5m"}, "restart_hung": "2m", "up_port": 80, "up_address": "192.0.2.20"`)
	must(t, err)
	typed, err := withFields("web", `"start": {"after": [" DB", "dns", "db"], "delay": "1 min 30 s", "timeout": "5 Minutes"}, "restart_hung": " 2M ", "up_port": 80, "up_address": "192.0.2.20 "`)
	if must(t, err); !reflect.DeepEqual(clean, typed) {
		t.Errorf("%+v %+v, want %+v %+v", typed, typed.Start, clean, clean.Start)
	}
	if d, err := withFields("web", `"start": {"after": [], "delay": " "}`); err != nil || d.Newer() {
		t.Errorf("a start that says nothing is kept, and older hosts couldn't read it: %+v, %v", d.Start, err)
	}
	v := open(t, newMemory(t, 512).Session("a"))
	many := make([]string, MaxAfter+1)
	for i := range many {
		many[i] = fmt.Sprintf(`"v%d"`, i)
	}
	for fields, want := range map[string]string{
		`"start": {"after": "db"}`:                              `start.after is "db", and must be a list in brackets, [...], for example ["db"]`,
		`"start": {"after": ["db, dns"]}`:                       `start.after "db, dns": expected the name of one VM`,
		`"start": {"after": ["web"]}`:                           "web can't start after itself",
		`"start": {"after": ["db"]}`:                            "there is no VM db; create that one first",
		`"start": {"after": [` + strings.Join(many, ",") + `]}`: "expected up to 16 VMs",
		`"start": {"delay": 30}`:                                `start.delay is 30, and must be a text in quotes, for example "30s"`,
		`"start": {"delay": "30"}`:                              `start.delay "30": expected a time with its unit, from 0s to 24h, such as 30s`,
		`"start": {"delay": "1 30s"}`:                           `start.delay "1 30s": expected a time`,
		`"start": {"delay": "-1s"}`:                             `start.delay "-1s": expected a time`,
		`"start": {"timeout": "0s"}`:                            `start.timeout "0s": expected a time with its unit, from 1s`,
		`"start": {"timeout": "25h"}`:                           "to 24h",
		`"restart_hung": "10s"`:                                 `restart_hung "10s": expected a time with its unit, from 60s`,
		`"restart_hung": "yes"`:                                 "such as 2m",
		`"up_port": 65536`:                                      "up_port 65536: expected a TCP port",
		`"up_address": "192.0.2.20"`:                            "up_address is where up_port is tried",
		`"up_port": 22, "up_address": "db.example.org"`:         "expected the guest's IP address",
		`"up_port": 22, "up_address": "127.0.0.1"`:              "expected the guest's IP address",
	} {
		d, err := withFields("web", fields)
		if err == nil {
			_, err = v.create(t.Context(), d)
		}
		if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v, want %q", fields, err, want)
		}
	}
}

// TestStartOrder refuses each circle, also one that a VM closes which was deleted and comes again.
func TestStartOrder(t *testing.T) {
	ctx, v := t.Context(), open(t, newMemory(t, 512).Session("a"))
	create := func(name, after string) error {
		d, err := withFields(name, `"start": {"after": [`+after+`]}`)
		if err == nil {
			_, err = v.create(ctx, d)
		}
		return err
	}
	change := func(name string, after ...string) error {
		_, err := v.Redefine(ctx, name, "", func(d Definition) (Definition, error) { d.Start = &Start{After: after}; return d, nil })
		return err
	}
	refused := func(err error, want string) {
		t.Helper()
		if !errors.Is(err, ErrInvalid) || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	must(t, create("db", ""))
	if slotVersion(t, v) != 1 {
		t.Error("a volume without a start order is of the newer version")
	}
	must(t, create("app", `"db"`))
	must(t, create("web", `"app", "db"`))
	if slotVersion(t, v) != 2 {
		t.Error("an older release would take a start order for damage")
	}
	refused(change("db", "web"), "none would start first: db after web after app after db")
	refused(change("web", "app", "dns"), "there is no VM dns; create that one first")
	must(t, v.Delete(ctx, "db", ""))
	must(t, change("web", "db", "app")) // it had that name before
	refused(create("db", `"app"`), "none would start first: db after app after db")
	must(t, create("db", ""))
}

// TestStartIsNoHardware: these fields change while a guest runs, and a copy that has read them must make the same machine as one that hasn't.
func TestStartIsNoHardware(t *testing.T) {
	plain, err := withFields("web", `"cmdline": ""`)
	must(t, err)
	d, err := withFields("web", `"start": {"delay": "1s"}, "restart_hung": "2m", "up_port": 80, "up_address": "192.0.2.20"`)
	if must(t, err); d.Hardware() != plain.Hardware() || d.NewerHardware() {
		t.Errorf("%s, and without them %s", d.Hardware(), plain.Hardware())
	}
}
