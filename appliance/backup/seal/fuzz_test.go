package seal

import (
	"bytes"
	"testing"
)

// FuzzOpen: a file that was changed opens to what was sealed, or not at all.
func FuzzOpen(f *testing.F) {
	const passphrase, archive = "twelve letters", "the archive"
	var sealed bytes.Buffer
	if err := Seal(&sealed, passphrase, 1, []byte(archive)); err != nil {
		f.Fatal(err)
	}
	f.Add(sealed.Bytes())
	f.Fuzz(func(t *testing.T, b []byte) {
		if got, err := Open(b, passphrase); err == nil && string(got) != archive {
			t.Fatalf("%q", got)
		}
	})
}
