// Package weak recognizes the passwords that a guesser tries first. It is pure, and the daemon and
// the CLI both use it.
//
// Its list is that of zxcvbn, which comes from Mark Burnett's 10,000 most common passwords. The
// library's own scoring isn't used, since importing it parses 900 kB at each start of a program.
package weak

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"unicode"

	"github.com/ccojocar/zxcvbn-go/data"
)

// ErrCommon is the result of Check.
var ErrCommon = errors.New("that password is common or easy to guess: choose another, such as three unrelated words")

const (
	// maxAdded is how many digits or marks around a common password leave it easy to guess.
	maxAdded = 5
	// maxUnit is the longest text whose repetition is easy to guess.
	maxUnit = 4
)

var common = sync.OnceValue(func() []string {
	var file struct{ List []string }
	_ = json.Unmarshal(data.MustAsset("data/Passwords.json"), &file) // The tests read it.
	return append(file.List, "admin", "administrator", "changeme", "duet", "passwort", "proxmox", "root", "vmware")
})

var (
	rows = []string{"abcdefghijklmnopqrstuvwxyz", "01234567890", "qwertyuiop", "qwertzuiop", "azertyuiop", "asdfghjkl"}
	leet = strings.NewReplacer("@", "a", "4", "a", "3", "e", "1", "i", "0", "o", "$", "s", "5", "s")
)

// Check fails with ErrCommon for a common password or the user's name, also if that is repeated or
// has a few digits or marks around it. user is empty for a host's password.
func Check(password, user string) error {
	whole := strings.ToLower(strings.TrimSpace(password))
	forms := []string{whole}
	word := strings.TrimFunc(whole, func(r rune) bool { return !unicode.IsLetter(r) })
	if len(whole)-len(word) <= maxAdded && word != "" {
		forms = append(forms, word, leet.Replace(word))
	}
	for _, form := range forms {
		unit := repeated(form)
		if unit == strings.ToLower(user) || slices.Contains(common(), unit) || unit != form && len(unit) <= maxUnit || inRow(form) {
			return ErrCommon
		}
	}
	return nil
}

// repeated returns the shortest text of which s is a repetition.
func repeated(s string) string {
	if s == "" {
		return s
	}
	return s[:strings.Index((s + s)[1:], s)+1]
}

// inRow reports whether s follows the alphabet or a row of keys, in either direction.
func inRow(s string) bool {
	back := []rune(s)
	slices.Reverse(back)
	return slices.ContainsFunc(rows, func(row string) bool {
		return strings.Contains(row, s) || strings.Contains(row, string(back))
	})
}
