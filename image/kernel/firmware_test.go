package kernel_test

import (
	"archive/tar"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/boot/bzimage"
)

// TestFirmwareFits wants firmware.tar to have the files that the drivers ask for by name. A newer kernel may ask for newer ones.
func TestFirmwareFits(t *testing.T) {
	packed, err := os.ReadFile("vmlinuz")
	check(t, err)
	kernel, err := bzimage.Unpack(packed)
	check(t, err)
	var asked []string
	for _, prefix := range []string{"bnx2/", "bnx2x/", "qed/"} { // one search for each is much faster
		asked = append(asked, regexp.MustCompile(prefix+`[\w.-]+\.(fw|bin)`).FindAllString(string(kernel), -1)...)
	}
	// bnx2x asks for these only where the newer ones are missing.
	asked = slices.DeleteFunc(asked, func(name string) bool { return strings.HasSuffix(name, "-7.13.15.0.fw") })
	asked = slices.Compact(slices.Sorted(slices.Values(append(asked, "copyright"))))

	f, err := os.Open("firmware.tar")
	check(t, err)
	defer f.Close()
	var has []string
	for r := tar.NewReader(f); ; {
		h, err := r.Next()
		if err == io.EOF {
			break
		}
		check(t, err)
		has = append(has, h.Name)
	}
	if slices.Sort(has); !slices.Equal(has, asked) {
		t.Errorf("firmware.tar has %q, and the kernel asks for %q: change firmware.sh, and run it", has, asked)
	}
}
