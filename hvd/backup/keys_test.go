package backup

import (
	"strings"
	"testing"
	"time"
)

// forms are a text as editors and shells save it.
func forms(text string) []string {
	return []string{
		text, "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"), "\n  " + strings.TrimSpace(text) + "\u00a0",
		strings.ToLower(text), strings.ToUpper(text), "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00"),
	}
}

func TestKeys(t *testing.T) {
	file, recipient, _ := NewKey(time.Now())
	_, second, _ := NewKey(time.Now())
	for _, text := range forms("# Zoë's\n" + recipient + "\n" + second + " # the safe\n") {
		if list, err := ParseRecipients(text); err != nil || len(list) != 2 || list[0].String() != recipient {
			t.Errorf("%q: %v, %v", text, list, err)
		}
	}
	sealed := must(encrypt([]byte("x"), must(ParseRecipients(recipient))))
	for _, text := range forms(file) {
		if keys, err := ParseKeys(text); err != nil || string(must(decrypt(sealed, keys))) != "x" {
			t.Errorf("%q: %v", text, err)
		}
	}
	secret := strings.TrimSpace(file[strings.Index(file, secretPrefix)+len(secretPrefix):])[:20]
	// A file without a recipient must not turn encryption off.
	for _, text := range []string{file, secret, "", "# none", recipient[:40], strings.Repeat(recipient+",", 33)} {
		if _, err := ParseRecipients(text); err == nil || strings.Contains(err.Error(), secret) {
			t.Errorf("recipients %q: %v", text, err)
		}
	}
	for _, text := range []string{recipient, file[:len(file)-5], "\n"} {
		if _, err := ParseKeys(text); err == nil || strings.Contains(err.Error(), secret) {
			t.Errorf("keys %q: %v", text, err)
		}
	}
}

func FuzzKeys(f *testing.F) {
	file, recipient, _ := NewKey(time.Now())
	f.Add(file)
	f.Add(recipient)
	f.Fuzz(func(t *testing.T, text string) {
		if list, err := ParseRecipients(text); (err == nil) == (len(list) == 0) {
			t.Errorf("%d recipients, and %v", len(list), err)
		}
		if keys, err := ParseKeys(text); text != "" && (err == nil) == (len(keys) == 0) {
			t.Errorf("%d keys, and %v", len(keys), err)
		}
	})
}
