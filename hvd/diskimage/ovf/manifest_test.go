package ovf

import (
	"crypto"
	"crypto/sha256"
	"fmt"
	"reflect"
	"strings"
	"testing"
)

func TestManifestSpellings(t *testing.T) {
	sum := sha256.Sum256(nil)
	want := []Sum{{"my disk (1).vmdk", crypto.SHA256, sum[:]}}
	for _, form := range []string{
		"SHA256(%s)= %x\n", "SHA2-256(%s)= %x", "SHA256 (%s) = %X\r\n\r\n", "sha-256(%s)=%x\r",
		"\ufeff# made by hand\nSHA256(%s)= %x \n\x00\x00", "%[2]x  %[1]s\n", "%[2]x *%[1]s\n",
	} {
		text, wide := fmt.Sprintf(form, want[0].File, sum), "\xff\xfe"
		for _, r := range strings.TrimPrefix(text, "\ufeff") {
			wide += string(r) + "\x00"
		}
		for _, text := range []string{text, wide} {
			if got, err := ParseManifest([]byte(text)); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%q: %v, %v", text, got, err)
			}
		}
	}
	for _, line := range []string{"SHA256(a)= 12", "<html>", fmt.Sprintf("SHA3-256(a)= %x", sum)} {
		if _, err := ParseManifest([]byte(line)); err == nil || !strings.Contains(err.Error(), line) {
			t.Errorf("%q: %v", line, err)
		}
	}
}

func FuzzManifest(f *testing.F) {
	f.Add(fmt.Appendf(nil, "SHA256(a)= %x\n%[1]x *b", sha256.Sum256(nil)))
	f.Fuzz(func(t *testing.T, b []byte) {
		sums, _ := ParseManifest(b)
		for _, s := range sums {
			if s.Hash.New().Size() != len(s.Value) {
				t.Errorf("%+v", s)
			}
		}
	})
}
