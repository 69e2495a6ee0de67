package nut

import "strings"

// NUT's parser takes # for a comment even within quotes.
var escaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, `#`, `\#`)

// quote turns a string of printable ASCII into a single word.
func quote(s string) string { return `"` + escaper.Replace(s) + `"` }

// split returns the words of a line, without their quotes and escapes. ok is false if a quote or
// an escape is left open.
func split(line string) (words []string, ok bool) {
	var word []byte
	var begun, quoted, escaped bool
	for _, b := range []byte(line + " ") {
		switch {
		case escaped:
			word, escaped = append(word, b), false
		case b == '\\':
			begun, escaped = true, true
		case b == '"':
			begun, quoted = true, !quoted
		case quoted || b > ' ':
			word, begun = append(word, b), true
		case begun:
			words, word, begun = append(words, string(word)), word[:0], false
		}
	}
	return words, !begun
}
