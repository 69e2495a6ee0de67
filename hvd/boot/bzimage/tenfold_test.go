package bzimage

import (
	"strings"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	// The branch filter of xz is the part that is ours.
	for _, command := range []string{"gzip -n -1", "xz --check=crc32 --x86 --lzma2=preset=0"} {
		tenfold.Check(t, "bytes packed by "+command, 30_000, func(n int) tenfold.Parse {
			args := strings.Fields(command)
			packed := pack(t, fakeELF(n), args[0], args[1:]...)
			if args[0] != "gzip" {
				packed = withSize(packed, n)
			}
			kernel := image(packed)
			return func() (int, error) {
				elf, err := Unpack(kernel)
				return len(elf), err
			}
		})
	}
}
