package volume

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/duet-ft/duet/hvd/volume/vmfield"
)

// tidyNotes removes what editors add to a text.
func (d *Definition) tidyNotes() {
	d.Notes = strings.TrimSpace(strings.ReplaceAll(strings.TrimPrefix(d.Notes, "\ufeff"), "\r\n", "\n"))
}

// checkNotes refuses control characters, since notes are printed at terminals.
func (d Definition) checkNotes() error {
	control := func(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\t' }
	switch n := utf8.RuneCountInString(d.Notes); {
	case n > vmfield.MaxNotes:
		return fmt.Errorf("notes have %d characters, and may have %d", n, vmfield.MaxNotes)
	case !utf8.ValidString(d.Notes) || strings.ContainsFunc(d.Notes, control):
		return errors.New("notes: expected text in UTF-8, without control characters")
	}
	return nil
}
