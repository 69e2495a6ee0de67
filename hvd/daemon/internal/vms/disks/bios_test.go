package disks

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/volume"
)

func TestStartsByBIOS(t *testing.T) {
	for _, c := range []struct {
		boot, code  string
		sectorBytes int
		want        string
	}{
		{volume.BootBIOS, "\xeb\x63\x90", 512, "by a BIOS"},
		{volume.BootBIOS, "", 512, "duet vm set db boot=direct"},
		{volume.BootBIOS, "\xeb\x63\x90", 4096, "sectors of 4096 bytes"},
		{"", "\xeb\x63\x90", 512, "duet vm set db boot=bios"},
	} {
		disk := make([]byte, 1<<20)
		copy(disk, c.code)
		copy(disk[510:], "\x55\xaa")
		what, err := starts(volume.Definition{Name: "db", Boot: c.boot}, bytes.NewReader(disk), int64(len(disk)), c.sectorBytes)
		if got := fmt.Sprint(what, err); !strings.Contains(got, c.want) {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
