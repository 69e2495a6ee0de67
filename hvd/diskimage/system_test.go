package diskimage

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
)

// TestInstalled has sfdisk write the tables, so that their types don't come from the code under test.
func TestInstalled(t *testing.T) {
	const (
		basic, reserved = "EBD0A0A2-B9E5-4433-87C0-68B6B72699C7", "E3C9E316-0B5C-4DB8-817D-F92DF00215AE"
		ntfs, types     = "\xeb\x52\x90NTFS    ", "Microsoft's partition types"
	)
	ext4 := strings.Repeat("\x00", 1080) + "\x53\xef"
	for _, c := range []struct {
		label, kinds string
		content      []string
		want, inPipe Installed
	}{
		{"dos", "7", []string{ntfs + "BOOTMGR is missing"}, Installed{Windows: "an NTFS partition that starts bootmgr"}, Installed{Windows: types}},
		{"dos", "7 5 7", []string{ntfs}, Installed{Windows: "an NTFS partition"}, Installed{Windows: types}},
		{"dos", "83 8e", nil, Installed{Linux: true}, Installed{Linux: true}},
		{"dos", "7 83", nil, Installed{Windows: types, Linux: true}, Installed{Windows: types, Linux: true}},
		{"dos", "a5", nil, Installed{}, Installed{}},
		{"gpt", reserved + " " + basic, []string{"", "\xeb\x58\x90-FVE-FS-"}, Installed{Windows: "a BitLocker partition", BitLocker: true}, Installed{Windows: types}},
		{"gpt", "DE94BBA4-06D1-4D40-A16A-BFD50179D6AC", nil, Installed{Windows: types}, Installed{Windows: types}},
		{"gpt", "5808C8AA-7E8F-42E0-85D2-E1E90434CFB3", nil, Installed{Windows: types}, Installed{Windows: types}},
		{"gpt", basic, []string{ext4}, Installed{Linux: true}, Installed{}},
		{"gpt", "U L", nil, Installed{Linux: true}, Installed{Linux: true}},
		{"gpt", "V", nil, Installed{Linux: true}, Installed{Linux: true}},
		{"gpt", "R", nil, Installed{Linux: true}, Installed{Linux: true}},
		{"gpt", "4F68BCE3-E8CD-4DB1-96E7-FBCAF984B709", nil, Installed{Linux: true}, Installed{Linux: true}},
	} {
		table := "label: " + c.label + `\n`
		for i, kind := range strings.Fields(c.kinds) {
			table += []string{"2048,2048,", "4096,6144,", ",1024,"}[i] + kind + `\n`
		}
		disk := made(t, "/sbin/sfdisk -v; truncate -s 6M d; printf '"+table+"' | /sbin/sfdisk -q --no-tell-kernel --no-reread d")
		for i, content := range c.content {
			copy(disk[(i+1)<<20:], content)
		}
		s := Sample{Head: disk[:HeadSize], Size: -1}
		if got, piped := s.Installed(bytes.NewReader(disk)), s.Installed(nil); got != c.want || piped != c.inPipe {
			t.Errorf("%s %s: %+v, and from a pipe %+v", c.label, c.kinds, got, piped)
		}
	}
}

// made returns the file d that a script makes.
func made(t *testing.T, script string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(imagetest.Make(t, nil, script), "d"))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// withESP is a disk whose EFI system partition has that content.
func withESP(esp []byte) (Sample, *bytes.Reader) {
	disk := make([]byte, 512, 512+len(esp))
	copy(disk[446:], "\x00\x00\x00\x00\xef\x00\x00\x00\x01\x00\x00\x00\x00\x00\x10\x00")
	copy(disk[510:], "\x55\xaa")
	return Sample{Head: disk}, bytes.NewReader(append(disk, esp...))
}

func TestFilesOfTheESP(t *testing.T) {
	const windows = "Windows' boot manager in its EFI system partition"
	for _, format := range []string{"-F 12 -s 1 -C d 1024", "-F 16 -s 1 -C d 4096", "-F 32 -s 1 -C d 34000"} {
		for files, want := range map[string]Installed{
			"EFI/Microsoft/Boot/bootmgfw.efi EFI/Boot/bootx64.efi": {Windows: windows},
			"EFI/debian/grubx64.efi":                               {NoDefaultLoader: true},
			"efi/boot/BOOTX64.EFI":                                 {},
		} {
			// The other files make each directory longer than a cluster.
			esp := made(t, "/sbin/mkfs.vfat "+format+"; for f in "+files+`; do mkdir -p t/${f%/*}; : >t/$f
				for n in 1 2 3 4 5 6 7 8 9; do echo >"t/${f%/*}/a long name for file $n"; done; done
				for d in $(cd t; find * -type d); do mmd -i d ::$d; done; find t -name 'a long*' | while read -r f; do mcopy -i d "$f" "::${f#t/}"; done
				for f in `+files+`; do mcopy -i d t/$f ::$f; done`)
			if s, disk := withESP(esp); s.Installed(disk) != want {
				t.Errorf("%s with %s: %+v", format, files, s.Installed(disk))
			}
			if s, disk := withESP(esp[:4096]); s.Installed(disk) != (Installed{}) {
				t.Errorf("%s, cut off: %+v", format, s.Installed(disk))
			}
		}
	}
}

func FuzzESP(f *testing.F) {
	esp := make([]byte, 4096)
	copy(esp[11:], "\x00\x02\x01\x01\x00\x01\x10\x00\x08\x00\xf8\x01\x00")
	copy(esp[510:], "\x55\xaa\xf8\xff\xff\x02") // cluster 2 follows itself
	copy(esp[1024:], "EFI        \x10"+strings.Repeat("\x00", 14)+"\x02")
	f.Add(esp)
	f.Fuzz(func(t *testing.T, esp []byte) {
		s, disk := withESP(esp)
		if found := s.Installed(disk); found.NoDefaultLoader && !endless(esp).has(510, "\x55\xaa") {
			t.Errorf("without a boot sector: %+v", found)
		}
	})
}
