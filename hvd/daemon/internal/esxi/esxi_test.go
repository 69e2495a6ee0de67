package esxi

import (
	"net/http"
	"strings"
	"testing"
)

func FuzzAnswer(f *testing.F) {
	f.Add(500, []byte(`<Envelope><Body><Fault><detail><X type="NoPermission"/></detail></Fault></Body></Envelope>`))
	f.Add(302, []byte(`<Envelope><Body><R><returnval>1</returnval></R></Body></Envelope>`))
	f.Fuzz(func(t *testing.T, status int, b []byte) {
		if _, err := parseAnswer(status, b); err == nil && status != http.StatusOK || err != nil && strings.Contains(err.Error(), "\n") {
			t.Errorf("status %d: %v", status, err)
		}
	})
}

// FuzzURL expects that no path in a VM's files leads out of the datastores.
func FuzzURL(f *testing.F) {
	for _, name := range []string{"/vmfs/volumes/a/b?c#d", "/vmfs/volumes/a/../../../etc/x", "/etc/x"} {
		f.Add(name)
	}
	v := VM{host: "esxi.example", stores: map[string]string{"a": "a"}}
	f.Fuzz(func(t *testing.T, name string) {
		if u, err := v.URL(name); err == nil && (strings.Contains(u.Path+"/", "/../") || u.Query().Get("dsName") != "a") {
			t.Error(u)
		}
	})
}
