package kernel_test

import (
	"archive/tar"
	"bytes"
	"io"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/duet-ft/duet/hvd/boot/bzimage"
)

// needless are the files that the kernel names and the image does without, and why.
var needless = map[string]string{
	"bnx2x/*-7.13.15.0.fw":   "bnx2x asks for these only where the newer ones are missing",
	"cxgb4/t?fw.bin":         "the card has its own, and the driver would overwrite its flash with this one",
	"cxgb4/t?-config.txt":    "the card has its own",
	"cxgb4/aq1202_fw.cld":    "the card has its own",
	"kernel/x86/microcode/*": "processors get their microcode with the server's firmware",
}

// early are the files whose drivers ask before the root is mounted, and not again. The others ask
// when a port is brought up, but for qed, which fails at first and gets its card back from init.
var early = []string{"intel/ice/*/*", "cxgb4/*", "rtl_nic/rtl815*"}

const licences = "copyright"

var unpacked = sync.OnceValues(func() ([]byte, error) {
	packed, err := os.ReadFile("vmlinuz")
	if err != nil {
		return nil, err
	}
	return bzimage.Unpack(packed)
})

// firmware returns the files of firmware.tar by their names.
func firmware(t *testing.T) map[string][]byte {
	t.Helper()
	f, err := os.Open("firmware.tar")
	check(t, err)
	defer f.Close()
	files := map[string][]byte{}
	for r := tar.NewReader(f); ; {
		h, err := r.Next()
		if err == io.EOF {
			return files
		}
		check(t, err)
		files[h.Name], err = io.ReadAll(r)
		check(t, err)
	}
}

func matches(pattern, name string) bool {
	ok, _ := path.Match(pattern, name) // the patterns are right
	return ok
}

// named lists the strings in the kernel that are names of firmware files, whichever driver has them.
func named(kernel []byte) (names []string) {
	file := regexp.MustCompile(`^\w[\w./-]*\.(bin|cld|dat|fw|hex|img|mfa2?|pkg|txt|ucode)$`)
	for s := range bytes.SplitSeq(kernel, []byte{0}) {
		// A copy in the initramfs is no driver's request.
		if len(s) > 4 && len(s) < 100 && file.Match(s) && !bytes.Contains(s, []byte("lib/firmware/")) {
			names = append(names, string(s))
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// TestFirmwareFits wants firmware.tar to have each file that a driver asks for by name, and no
// other. A newer kernel may ask for newer ones.
func TestFirmwareFits(t *testing.T) {
	kernel, err := unpacked()
	check(t, err)
	asked := named(kernel)
	for pattern := range needless {
		before := len(asked)
		asked = slices.DeleteFunc(asked, func(name string) bool { return matches(pattern, name) })
		if len(asked) == before {
			t.Errorf("no driver asks for %s any more: take it off the list", pattern)
		}
	}
	has := firmware(t)
	for _, name := range append(asked, licences) {
		if len(has[name]) == 0 {
			t.Errorf("the image needs %s, and firmware.tar lacks it: change firmware.sh, and run it", name)
		}
		delete(has, name)
	}
	for name := range has {
		t.Errorf("no driver asks for %s: change firmware.sh, and run it", name)
	}
}

// TestEarlyFirmwareIsInTheKernel wants the initramfs to have the same files as the root, for the
// drivers that can't wait for the root.
func TestEarlyFirmwareIsInTheKernel(t *testing.T) {
	kernel, err := unpacked()
	check(t, err)
	files := firmware(t)
	for _, pattern := range append(slices.Clone(early), licences) {
		names := slices.DeleteFunc(slices.Collect(maps.Keys(files)), func(name string) bool { return !matches(pattern, name) })
		if len(names) == 0 {
			t.Errorf("firmware.tar has no %s", pattern)
		}
		for _, name := range names {
			// In a cpio archive, a file follows its name at the next multiple of four.
			_, rest, found := bytes.Cut(kernel, []byte("lib/firmware/"+name+"\x00"))
			if !found || !bytes.Contains(rest[:min(len(rest), 3+len(files[name]))], files[name]) {
				t.Errorf("vmlinuz lacks %s, or has another one: name it in early.txt, and run build.sh", name)
			}
		}
	}
}

// TestFirmwareHasItsLicences wants a copyright for each file, and the text of the licence it names.
func TestFirmwareHasItsLicences(t *testing.T) {
	files := firmware(t)
	notice := string(files[licences])
	delete(files, licences)
	for _, m := range regexp.MustCompile(`(?s)Files: (.*?)\nCopyright: .*?\nLicense: (\S+)\n`).FindAllStringSubmatch(notice, -1) {
		if !strings.Contains(notice, "\n\nLicense: "+m[2]+"\n ") {
			t.Errorf("the text of the licence %s is missing", m[2])
		}
		for pattern := range strings.FieldsSeq(m[1]) {
			// Debian names that file with its version, and ice.pkg is a link to it.
			pattern = strings.Replace(pattern, "ice-*.pkg", "ice.pkg", 1)
			maps.DeleteFunc(files, func(name string, _ []byte) bool { return matches(pattern, name) })
		}
	}
	for name := range files {
		t.Errorf("%s comes without a copyright: change firmware.sh, and run it", name)
	}
}

// TestRunningKernelHasE810Package looks where ice does before the root is mounted. Without its
// package, ice has no ndo_set_rx_mode: a port keeps the filters that it had when it came up.
func TestRunningKernelHasE810Package(t *testing.T) {
	if _, err := os.Stat("vmlinuz"); err == nil {
		t.Skip("TestInQEMU runs this test in an initramfs, on top of the kernel's own")
	}
	info, err := os.Stat("/lib/firmware/intel/ice/ddp/ice.pkg")
	check(t, err)
	if info.Size() == 0 {
		t.Error("the package is empty")
	}
}
