package kvmprobe

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"testing/fstest"
)

func TestVerdict(t *testing.T) {
	for _, c := range []struct {
		booted                     bool
		line, module, nested, want string
	}{
		{true, "probe: <nested: ok>", "kvm_amd", "1\n", "<nil>"},
		{false, "", "kvm_pvm", "", "its module is kvm_pvm"},
		{true, "probe: <nested: none>", "kvm_intel", "N\n", "modprobe kvm_intel nested=1"},
		{true, "probe: <nested: none>", "kvm_amd", "0\n", "modprobe kvm_amd nested=1"},
		{true, "probe: <nested: none>", "kvm_intel", "Y\n", "missing: none"},
		{true, "probe: <nested: o", "kvm_amd", "1\n", "missing: it hangs"},
	} {
		modules := fstest.MapFS{c.module + "/parameters/nested": {Data: []byte(c.nested)}}
		err := verdict(c.booted, c.line, "it hangs", modules)
		if text := fmt.Sprint(err); !strings.HasSuffix(text, c.want) || strings.Contains(text, "\n") {
			t.Errorf("%+v: %q", c, text)
		}
		if err != nil && errors.Is(err, ErrNotNested) != c.booted {
			t.Errorf("%+v: make kvm must go on exactly if the guest has booted: %v", c, err)
		}
	}
}

func TestHowToGetAccess(t *testing.T) {
	for mode, want := range map[fs.FileMode]string{0o660: "adduser", 0o600: "setfacl"} {
		if got := howToGetAccess(fstest.MapFS{"kvm": {Mode: mode}}); !strings.Contains(got, want) {
			t.Errorf("mode %o: %q, want %s", mode, got, want)
		}
	}
}
