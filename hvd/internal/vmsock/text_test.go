package vmsock

import (
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
)

// FuzzTextLine: no text of a guest's becomes an event, also not within an event that is too long for a line.
func FuzzTextLine(f *testing.F) {
	const forged = `event {"what":"forged"}`
	for _, text := range []string{forged, "boots /boot/vmlinuz\n" + forged, "\r\n" + forged, forged + "\n" + strings.Repeat("x", maxEventLine)} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, printed := range []string{TextLine(text), EventLine(api.Event{What: text, Cause: strings.Repeat("x", maxEventLine)})} {
			if e, _ := ParseLine(printed); e != nil || strings.ContainsAny(printed, "\r\n") {
				t.Errorf("%q is printed as %q", text, printed)
			}
		}
	})
}
