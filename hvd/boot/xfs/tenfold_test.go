package xfs

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	tenfold.Check(t, "names in a directory", 300, func(n int) tenfold.Parse {
		name := filepath.Join(t.TempDir(), "proto")
		if err := os.WriteFile(name, []byte("unused\n0 0\nd--755 0 0\n"+tenfold.Lines(n, "name-%d l--777 0 0 nowhere\n")+"$\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		f := opened(t, mkfs(t, name, 32))
		return func() (int, error) {
			list, err := f.ReadDir("/")
			return len(list), err
		}
	})
}
