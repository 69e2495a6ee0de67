package imagetest

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// Tenfold has qemu-img convert a full disk of usual blocks, and one of ten times as many, with the options. Opening the file and reading the last
// byte of each block must cost no more than in proportion. block is the size of the format's blocks, in bytes.
func Tenfold(t *testing.T, open func(pieces.File) (*pieces.Disk, error), options string, block, usual int) {
	t.Helper()
	tenfold.Check(t, "blocks of "+options, usual, func(n int) tenfold.Parse {
		dir := Make(t, bytes.Repeat([]byte{1}, n*block), "qemu-img convert -t unsafe "+options+" disk.raw x")
		file, err := os.ReadFile(filepath.Join(dir, "x"))
		if err != nil {
			t.Fatal(err)
		}
		return func() (count int, err error) {
			d, err := open(Bytes(file))
			for last, k := make([]byte, 1), 1; err == nil && k <= n; k++ {
				_, err = d.ReadAt(last, int64(k*block-1))
				count += int(last[0])
			}
			return count, err
		}
	})
}
