package bundle

import (
	"bytes"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	tenfold.Check(t, "bytes of the root file system", 400_000, func(n int) tenfold.Parse {
		var b bytes.Buffer
		if err := Write(&b, manifest, []Content{{Boot, nil}, {Root, make([]byte, n)}}, release, Certify(root, public(release), 3)); err != nil {
			t.Fatal(err)
		}
		return func() (int, error) {
			all, err := read(bytes.NewReader(b.Bytes()), policy)
			if err != nil {
				return 0, err
			}
			return len(all[1].Data), nil
		}
	})
}
