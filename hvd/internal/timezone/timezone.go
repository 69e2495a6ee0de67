// Package timezone finds the time zone that a person means. Hosts have no zone files, so a program
// that needs them there imports time/tzdata.
package timezone

import (
	"fmt"
	"regexp"
	"strings"
	"time"
)

var (
	wordStart = regexp.MustCompile(`^us/[a-z]|(^|[/_])[a-z]`)
	// onlyAFile matches what only a computer with zone files can load, such as "localtime".
	onlyAFile = regexp.MustCompile(`^[a-z]|//|\.`)
)

// Name returns the name under which time.LoadLocation knows a zone.
func Name(typed string) (string, error) {
	joined := strings.ReplaceAll(strings.TrimSpace(typed), " ", "_")
	// Names are case-sensitive, and most are written as words are.
	title := wordStart.ReplaceAllStringFunc(strings.ToLower(joined), strings.ToUpper)
	for _, name := range []string{joined, title, strings.ToUpper(joined)} {
		if name == "Local" || onlyAFile.MatchString(name) { // these differ between computers
			continue
		}
		if _, err := time.LoadLocation(name); err == nil {
			return name, nil
		}
	}
	return "", fmt.Errorf("%.40q isn't a name such as UTC, Europe/Berlin or America/New_York", typed)
}
