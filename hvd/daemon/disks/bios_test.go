package disks

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/volume"
)

func TestStartsByBIOS(t *testing.T) {
	for code, want := range map[string]string{"\xeb\x63\x90": "by a BIOS", "": "duet vm set db boot=direct"} {
		disk := make([]byte, 1<<20)
		copy(disk, code)
		copy(disk[510:], "\x55\xaa")
		what, err := starts(volume.Definition{Name: "db", Boot: volume.BootBIOS}, bytes.NewReader(disk), int64(len(disk)))
		if got := fmt.Sprint(what, err); !strings.Contains(got, want) {
			t.Errorf("boot code %x: %s", code, got)
		}
	}
}
