package archive

import (
	"bytes"
	"maps"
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
