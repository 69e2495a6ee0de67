package seal

import (
	"bytes"
	"strings"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	const passphrase = "twelve letters"
	tenfold.Check(t, "bytes", 100_000, func(n int) tenfold.Parse {
		var b bytes.Buffer
		if err := Seal(&b, passphrase, 1, make([]byte, n)); err != nil { // the least work, which would hide all else
			t.Fatal(err)
		}
		return func() (int, error) {
			archive, err := Open(b.Bytes(), passphrase)
			return len(archive), err
		}
	})
}

func TestTenfoldLimit(t *testing.T) {
	if _, err := Open(make([]byte, Max+1), "twelve letters"); err == nil || !strings.Contains(err.Error(), "larger than 2 MiB") {
		t.Errorf("a file that is too large: %v", err)
	}
}
