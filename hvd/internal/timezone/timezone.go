// Package timezone finds the time zone that a person means. Hosts have no zone files, so a program
// that needs them there imports time/tzdata.
package timezone

import (
	"fmt"
	"regexp"
	"strings"
	"time"
)

var wordStart = regexp.MustCompile(`(^|[/_])[a-z]`)

// Name returns the name under which time.LoadLocation knows a zone.
func Name(typed string) (string, error) {
	typed = strings.ReplaceAll(strings.TrimSpace(typed), " ", "_")
	// Names are case-sensitive, and most are written as words are.
	title := wordStart.ReplaceAllStringFunc(strings.ToLower(typed), strings.ToUpper)
	for _, name := range []string{typed, title, strings.ToUpper(typed)} {
		if _, err := time.LoadLocation(name); err == nil && name != "Local" { // which may differ between the hosts
			return name, nil
		}
	}
	return "", fmt.Errorf("%.40q isn't a name such as UTC, Europe/Berlin or America/New_York", typed)
}
