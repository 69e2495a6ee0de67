package uefiguest

import (
	"bytes"
	"encoding/binary"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func TestLayoutsAreComplete(t *testing.T) {
	names := map[string]bool{}
	for _, l := range Layouts {
		v, err := l.variant()
		if err != nil {
			t.Fatal(err)
		}
		if names[v.Name] {
			t.Errorf("two layouts are called %s", l.Name)
		}
		names[v.Name] = true
		if !bytes.HasPrefix(v.Pack["pack.sh"], []byte("#!")) || len(v.Pack["layout.sh"]) == 0 {
			t.Errorf("%s lacks pack.sh or layout.sh", l.Name)
		}
		for name, content := range v.Pack {
			if !strings.HasSuffix(name, ".sh") && !bytes.HasPrefix(content, []byte("#!")) {
				continue
			}
			cmd := exec.Command("sh", "-n")
			cmd.Stdin = bytes.NewReader(content)
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%s, %s: %v: %s", l.Name, name, err, out)
			}
		}
	}
}

// TestLinesAreInTheRecipe spares a test that waits for one of these lines a long wait in vain.
func TestLinesAreInTheRecipe(t *testing.T) {
	const unlock = "recipe/grub-luks-xfs/overlay/etc/initramfs-tools/scripts/local-top/unlock"
	for line, file := range map[string]string{GRUBLine: "recipe/common/grub.cfg", AskLine: unlock, OpenLine: unlock} {
		if text, err := recipe.ReadFile(file); err != nil || !bytes.Contains(text, []byte(line)) {
			t.Errorf("%s doesn't say %q (%v)", file, line, err)
		}
	}
}

func TestMissing(t *testing.T) {
	if got := missing([]string{"sh", "no-such-program"}); !slices.Equal(got, []string{"no-such-program"}) {
		t.Errorf("missing: %q", got)
	}
}

// TestLVMHead follows the pointers from the label to the text as LVM does, with its checksum computed bit by bit.
func TestLVMHead(t *testing.T) {
	le, head := binary.LittleEndian, lvmHead(80)
	check := func(what string, sum, data []byte) {
		crc := uint32(0xf597a6cf)
		for _, b := range data {
			crc ^= uint32(b)
			for range 8 {
				crc = crc>>1 ^ crc&1*0xedb88320
			}
		}
		if got := le.Uint32(sum); got != crc {
			t.Errorf("%s has the checksum %#x, want %#x", what, got, crc)
		}
	}
	label := head[512:1024]
	check("the label", label[16:], label[20:])
	header := label[le.Uint32(label[20:]):]
	if size := le.Uint64(header[32:]); size != 321<<20 {
		t.Errorf("the physical volume has %d bytes, want 321 MiB", size)
	}
	area := head[le.Uint64(header[72:]):]
	check("the metadata area", area, area[4:512])
	text := area[le.Uint64(area[40:]):][:le.Uint64(area[48:])]
	check("the text", area[56:], text)
	for _, line := range []string{"extent_size = 8192", "dev_size = 657408", "pe_start = 2048", "pe_count = 80", "extent_count = 80"} {
		if !bytes.Contains(text, []byte("\n"+line+"\n")) {
			t.Errorf("the text lacks %q", line)
		}
	}
}
