package sbom

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestScannersFindKernelAndGo(t *testing.T) {
	var list struct{ Components []Component }
	b, err := os.ReadFile(filepath.Join("../..", File))
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(b, &list); err != nil {
		t.Fatal(err)
	}
	kernel, err := versionIn("../kernel/vmlinuz", `([\d.]+)-duet `)
	if err != nil {
		t.Fatal(err)
	}
	toolchain, err := versionIn("../../go.mod", GoVersion)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range list.Components {
		if (c.Type == "operating-system" || c.Type == "platform") && (c.PURL == "" || c.CPE == "") {
			t.Errorf("%q lacks a purl or a CPE", c.Name)
		}
	}
	// These are the forms that Syft writes, and so those that Grype matches.
	for _, want := range [][4]string{
		{"linux-kernel", kernel, "pkg:generic/linux-kernel@" + kernel, "cpe:2.3:o:linux:linux_kernel:" + kernel + ":*:*:*:*:*:*:*"},
		{"stdlib", toolchain, "pkg:golang/stdlib@" + toolchain, "cpe:2.3:a:golang:go:" + toolchain + ":-:*:*:*:*:*:*"},
	} {
		if !slices.ContainsFunc(list.Components, func(c Component) bool {
			return c.Type == "library" && [4]string{c.Name, c.Version, c.PURL, c.CPE} == want
		}) {
			t.Errorf("no library is %q", want)
		}
	}
}

func TestVersionIsEscapedInPURL(t *testing.T) {
	const want = "pkg:deb/debian/edk2@2022.11-6%2Bdeb12u2?arch=source&distro=debian-12&upstream=edk2"
	got := debian("edk2", 12).identify(Component{Version: "2022.11-6+deb12u2"})
	if len(got) != 1 || got[0].PURL != want || got[0].CPE != "" {
		t.Errorf("got %+v, want %s", got, want)
	}
}
