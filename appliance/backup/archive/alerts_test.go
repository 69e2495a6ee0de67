package archive

import (
	"bytes"
	"maps"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/hostcfg"
)

func TestCarriesAlertSettings(t *testing.T) {
	want, got := map[string]string{hostcfg.AlertsPath("duet/host.json"): `{"after_minutes": 2}`}, map[string]string{}
	_, err := Read(bytes.NewReader(archived(t, want)), func(name string, content []byte) error {
		got[name] = string(content)
		return nil
	})
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("the archive has %v; %v", got, err)
	}
}

func TestCarriesBackupSettings(t *testing.T) {
	name, perm := hostcfg.BackupPath("duet/host.json"), fill(t, fresh)
	a, err := Stage(perm, bytes.NewReader(archived(t, map[string]string{name: "{}"})))
	if err != nil || a.Format != 2 {
		t.Fatalf("format %d: %v", a.Format, err)
	}
	if _, err := Apply(perm); err != nil || !strings.Contains(content(t, perm), name+"={}") {
		t.Errorf("it has restored %q: %v", content(t, perm), err)
	}
}
