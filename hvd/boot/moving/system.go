package moving

import (
	"bytes"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// Limits on what is read of a guest.
const (
	maxText  = 1 << 20 // bytes of one file of settings, and of all of one kind in an initrd
	maxFiles = 256     // of one directory; also the keys of one mapping of netplan, and the patterns that ifupdown includes
)

// system is a guest's system, as far as all that look at it need it.
type system struct {
	Guest
	args    []string
	ramdisk ramdisk
	systemd bool
	release map[string]string // of /etc/os-release

	connects func() bool // see readConnects, which many files ask for
}

func newSystem(g Guest) *system {
	s := &system{Guest: g, args: fields(g.Args), ramdisk: readRamdisk(g.Initrd)}
	s.connects = sync.OnceValue(s.readConnects)
	if g.Files != nil {
		s.systemd = s.has("/usr/lib/systemd/systemd") || s.has("/lib/systemd/systemd")
		s.release = variables(s.text("/etc/os-release"))
	}
	return s
}

// text reads a file of settings: without the marks of Windows, and without what isn't UTF-8. A missing file is empty, and so is one that has
// zero bytes, as text of two bytes a character does: the guest's programs can't read that either.
func (s *system) text(name string) string {
	if s.Files == nil {
		return ""
	}
	b, err := s.Files.ReadFile(name, maxText)
	if err != nil || bytes.IndexByte(b, 0) >= 0 {
		return ""
	}
	t := strings.ToValidUTF8(strings.TrimPrefix(string(b), "\ufeff"), "?")
	return strings.ReplaceAll(strings.ReplaceAll(t, "\r\n", "\n"), "\r", "\n")
}

// has tells whether a directory has an entry of that name.
func (s *system) has(name string) bool {
	return s.Files != nil && slices.Contains(s.Files.Names(path.Dir(name)), path.Base(name))
}

// plain are names that can stand in a message and in a command.
var plain = regexp.MustCompile(`^[A-Za-z0-9/_][A-Za-z0-9/._:+@ -]{0,200}$`)

// in returns the files of a directory whose names end so, sorted as the guest's programs do.
func (s *system) in(dir, suffix string) []string {
	var list []string
	for _, name := range s.Files.Names(dir) {
		if strings.HasSuffix(name, suffix) && plain.MatchString(name) {
			list = append(list, path.Join(dir, name))
		}
	}
	slices.Sort(list)
	return list[:min(len(list), maxFiles)]
}

// lines returns those with something on them, without spaces around it and without comments that begin a line.
func lines(text string) []string {
	var list []string
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			list = append(list, line)
		}
	}
	return list
}

// variables reads what a shell would set: NAME=value, NAME="value" or NAME='value', also with a comment behind it.
func variables(text string) map[string]string {
	all := map[string]string{}
	for _, line := range lines(text) {
		name, value, ok := strings.Cut(strings.TrimPrefix(line, "export "), "=")
		if !ok {
			continue
		}
		value = strings.TrimSpace(value)
		if value != "" && (value[0] == '"' || value[0] == '\'') {
			value, _, _ = strings.Cut(value[1:], value[:1])
		} else {
			value, _, _ = strings.Cut(value, " #")
		}
		all[strings.TrimSpace(name)] = strings.TrimSpace(value)
	}
	return all
}

// section is a part of a file as systemd and NetworkManager have them.
type section struct {
	name string
	keys map[string][]string // all values of each, in their order
}

// one is the last value of a key, or empty.
func (s section) one(key string) string {
	if v := s.keys[key]; len(v) > 0 {
		return v[len(v)-1]
	}
	return ""
}

// sections reads such a file. Names are in lower case, as people err there.
func sections(text string) []section {
	var all []section
	for _, line := range lines(text) {
		if line[0] == ';' {
			continue
		}
		if line[0] == '[' {
			name, _, _ := strings.Cut(line[1:], "]")
			all = append(all, section{strings.ToLower(strings.TrimSpace(name)), map[string][]string{}})
			continue
		}
		key, value, ok := strings.Cut(line, "=")
		if !ok || len(all) == 0 {
			continue
		}
		key = strings.ToLower(strings.TrimSpace(key))
		keys := all[len(all)-1].keys
		keys[key] = append(keys[key], strings.Trim(strings.TrimSpace(value), `"'`))
	}
	return all
}
