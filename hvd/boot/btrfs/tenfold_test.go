package btrfs

import (
	"fmt"
	"os"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	tenfold.Check(t, "names in a directory", 200, func(n int) tenfold.Parse {
		files := map[string][]byte{}
		for i := range n {
			files[fmt.Sprint("name-", i)] = nil
		}
		r, err := os.Open(mkfs(t, files))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { r.Close() })
		return func() (int, error) {
			f, err := Open(r, 128<<20)
			if err != nil {
				return 0, err
			}
			list, err := f.ReadDir("/")
			return len(list), err
		}
	})
}
