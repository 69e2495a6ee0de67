package sbom

import (
	"bytes"
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/duet-ft/duet/image/tier"
)

var update = flag.Bool("update", false, "write the list anew")

func TestUpToDate(t *testing.T) {
	tier.In(t, "check")
	const root = "../.."
	want, err := Make(root)
	if err != nil || !json.Valid(want) {
		t.Fatalf("%v\n%s", err, want)
	}
	if *update {
		if err := os.WriteFile(filepath.Join(root, File), want, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(filepath.Join(root, File)); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s isn't what the image has now (%v); run go test ./image/sbom -update", File, err)
	}
}

func TestUnknownLicence(t *testing.T) {
	tier.In(t, "check")
	if got := licenceOf("GNU AFFERO GENERAL PUBLIC LICENSE\nVersion 3"); got != "" {
		t.Errorf("it is taken for %s", got)
	}
}
