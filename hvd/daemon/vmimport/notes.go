package vmimport

import (
	"fmt"
	"strings"
	"unicode"

	"github.com/duet-ft/duet/hvd/volume/vmfield"
)

// giveNotes brings the old VM's notes along, as far as a definition can hold them.
func (p *Plan) giveNotes() {
	text := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(p.was.Notes)
	notes := []rune(strings.TrimSpace(strings.Map(func(r rune) rune {
		if unicode.IsControl(r) && r != '\n' && r != '\t' {
			return -1
		}
		return r
	}, text)))
	switch {
	case len(notes) > vmfield.MaxNotes:
		p.give("notes", string(notes[:vmfield.MaxNotes]), fmt.Sprintf("it keeps only the first %d characters of its notes", vmfield.MaxNotes))
	case len(notes) > 0:
		p.give("notes", string(notes), "it keeps its notes, which duet vm show prints")
	}
}
