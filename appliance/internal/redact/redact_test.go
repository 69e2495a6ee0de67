package redact

import (
	"io"
	"net/url"
	"testing"
)

func TestURL(t *testing.T) {
	for address, want := range map[string]string{
		"http://nas:81/a":          "http://nas:81/a",
		"https://me:hush@nas/a":    "https://nas/a",
		"https://me:12/h@sh@nas/a": "https://nas/a",
		"https://nas/a?key=hush":   "https://nas/a",
		"https://me:hu?sh@nas/a":   "https://...",
		"me:hush@nas/a":            "nas/a",
	} {
		err := Error(&url.Error{Op: "Get", URL: address, Err: io.EOF})
		if got := URL(address); got != want || err.Error() != `Get "`+want+`": EOF` {
			t.Errorf("%s: %s; %v", address, got, err)
		}
	}
}
