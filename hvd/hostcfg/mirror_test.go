package hostcfg

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestMirror(t *testing.T) {
	const id = `"id": "8f14e45fceea167a5a36dedd4bea2543"`
	for text, want := range map[string]string{
		`{"volume": {"portal": "mirror"}}`:                                                      "there is no mirror",
		`{"mirror": {}}`:                                                                        "mirror.id must be",
		`{"mirror": {"id": "00000000000000000000000000000000"}}`:                                "mirror.id must be",
		`{"mirror": {` + id + `, "witness": {"address": "192.0.2.7"}}}`:                         "the address and the code",
		`{"mirror": {` + id + `, "witness": {"address": "pi:7444", "code": "x"}}}`:              "is not an IP address",
		`{"mirror": {` + id + `, "witness": {"lun": {"portal": "mirror", "target": "iqn.x"}}}}`: `mirror.witness.lun.portal "mirror" is not`,
	} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", text, err, want)
		}
	}
	c, err := ParseNew([]byte(`{"mirror": {` + id + `, "witness": {}}, "volume": {"portal": " mirror", "target": "iqn.old", "user": "u", "secret": "s"}}`))
	if err != nil || *c.Volume != *c.MirrorVolume() || c.Mirror.Witness != nil {
		t.Errorf("%+v, %v", c, err)
	}
	if _, err := StoreOffer(filepath.Join(t.TempDir(), "host.json"), *c.Volume); err == nil {
		t.Error("a DHCP server can name the mirror")
	}
}
