package ext4

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	tenfold.Check(t, "names in a directory", 200, func(n int) tenfold.Parse {
		dir := t.TempDir()
		for i := range n {
			if err := os.WriteFile(filepath.Join(dir, fmt.Sprint("name-", i)), nil, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		f := open(t, mkfs(t, dir, "8m", "-t", "ext4", "-N", "2100"))
		return func() (int, error) {
			list, err := f.ReadDir("/")
			return len(list) - 3, err // ".", ".." and lost+found
		}
	})
}
