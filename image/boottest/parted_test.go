package boottest

import (
	"io"
	"os"
	"testing"

	guestboot "github.com/duet-ft/duet/hvd/boot"
	ext4fs "github.com/duet-ft/duet/hvd/boot/ext4"

	"github.com/duet-ft/duet/image/internal/emulated"
	"github.com/duet-ft/duet/image/tier"
)

// TestParted finds the kernel behind the system, and the system. TestInHost boots a guest from such a disk.
func TestParted(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 1, Minutes: 3})
	f, err := os.Open(emulated.Parted(t, emulated.GuestImage(t)))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	image, err := guestboot.FindFor(f, info.Size(), "")
	if err != nil {
		t.Fatal(err)
	}
	system, err := ext4fs.Open(io.NewSectionReader(f, 1<<20, info.Size()-1<<20), info.Size()-1<<20)
	if err != nil {
		t.Fatal(err)
	}
	if image.Volume != "partition 2" || len(image.Initrd) == 0 || image.Root != "root=UUID="+system.UUID() {
		t.Errorf("%s, %d bytes of initrd, %s", image.Describe(), len(image.Initrd), image.Root)
	}
}
