package boot

import (
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/board"
)

func TestBootOrderWithSATA(t *testing.T) {
	order, _ := bootOrder([]board.Disk{{SATA: true, CD: true}, {}, 10: {SATA: true}})
	lines := strings.Split(string(order), "\n")
	if lines[0] != "/pci@i0cf8/scsi@5/disk@0,0" || lines[9] != "/pci@i0cf8/pci8086,2922@1e/drive@a/disk@0" || lines[10] != "/pci@i0cf8/pci8086,2922@1e/drive@0/disk@0" {
		t.Errorf("%q", lines)
	}
}

func TestRootOnSATA(t *testing.T) {
	for root, want := range map[string]string{"root=/dev/vda2": "root=/dev/sda2 ", "root=UUID=12": "root=UUID=12 "} {
		if got := (&Image{Root: root}).Cmdline(Options{SATA: true}); !strings.HasPrefix(got, want) {
			t.Errorf("%s becomes %s", root, got)
		}
	}
}
