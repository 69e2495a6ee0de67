package hostcfg

import (
	"strings"
	"testing"
)

func TestUPS(t *testing.T) {
	for ups, want := range map[UPS]string{
		{Server: " 192.0.2.7 ", Name: "ups "}:  "192.0.2.7:3493",
		{Server: "NAS.example:99", Name: "u"}:  "NAS.example:99",
		{Server: "2001:db8::7", Name: "u"}:     "[2001:db8::7]:3493",
		{Server: "[2001:db8::7]:9", Name: "u"}: "[2001:db8::7]:9",

		{Server: "nas", Name: "u", User: "duet", Password: `a "b" #c`}: "nas:3493",

		{Name: "ups"}:                "ups.server",
		{Server: "nas:0", Name: "u"}: "ups.server",
		{Server: "ups@nas"}:          "as two fields",
		{Server: "nas", Name: "u", ShutdownAfterMinutes: -1}: "ups.shutdown_after_minutes",
		{Server: "nas"}:                   "ups.name",
		{Server: "nas", Name: "u\nFSD u"}: "ups.name",

		{Server: "nas", Name: "u", User: "duet"}:                     "go together",
		{Server: "nas", Name: "u", User: "duet", Password: "a\nFSD"}: "printable ASCII",
		{Server: "nas", Name: "u", User: "duet", Password: "grün"}:   "printable ASCII",
	} {
		err := ups.check()
		got := ups.Address()
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%+v: %s, want %s", ups, got, want)
		}
	}
}
