package diskimage

import (
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

func TestHasHeader(t *testing.T) {
	for line, want := range map[string]bool{
		"mkfs.ext4 -q x": true, "mkswap x": true, "truncate -s 65600 x; echo _BHRfS_M >>x": true,
		"true": false, "cp disk.raw x": false, "echo EFI PART >x; tar cf y x; mv y x": false,
	} {
		dir := imagetest.Make(t, imagetest.Raw(1, HeaderSpan), "truncate -s 32M x; PATH=$PATH:/usr/sbin; "+line)
		head, err := pieces.Head(imagetest.Open(t, dir, "x"), HeaderSpan)
		if err != nil || HasHeader(head) != want || HasHeader(head[:3]) {
			t.Errorf("%s: has a header: %v, %v", line, HasHeader(head), err)
		}
	}
}

func TestNoAdviceToConvertAPartOfADisk(t *testing.T) {
	for _, head := range []string{"conectix" + strings.Repeat("\x00", 55) + "\x04", "KDMV\x01", "COWD"} {
		if k := Look(Sample{Head: []byte(head)}); k.Use != None || strings.Contains(k.Cure, "qemu-img") {
			t.Errorf("%.8q: %+v", head, k)
		}
	}
}
