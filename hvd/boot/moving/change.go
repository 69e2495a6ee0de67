package moving

import (
	"cmp"
	"slices"
	"strings"
)

// change is what a finding wants of the VM's definition.
type change struct {
	mac  string
	args []string // kernel arguments; each replaces one of the same name
}

func (c change) empty() bool { return c.mac == "" && len(c.args) == 0 }

// commands ends each cure that changes the definition with the command for it. All of them name all kernel arguments, since the field is replaced
// as a whole: whoever types one command after the other loses none.
func commands(all []Finding, m Machine) []Finding {
	if m.Firmware {
		return forLoader(all, m)
	}
	args := fields(m.Cmdline)
	for _, f := range all {
		for _, a := range f.set.args {
			args = append(slices.DeleteFunc(args, func(old string) bool { return key(old) == key(a) }), a)
		}
	}
	for i, f := range all {
		if f.set.empty() {
			continue
		}
		command := "duet vm set " + cmp.Or(m.Name, "NAME")
		all[i].Mend = map[string]string{}
		if f.set.mac != "" {
			command += " mac=" + f.set.mac
			all[i].Mend["mac"] = f.set.mac
		}
		if len(f.set.args) > 0 {
			command += " cmdline=" + quote(strings.Join(args, " "))
			all[i].Mend["cmdline"] = strings.Join(args, " ")
		}
		all[i].Cure += ": " + command
	}
	return all
}

// inLoader is where a guest that its own boot loader starts has its kernel's arguments.
const inLoader = "in the guest's boot loader (for one start, press e in GRUB's menu at the VM's screen; to keep it, change GRUB_CMDLINE_LINUX in /etc/default/grub, " +
	"and run update-grub or grub2-mkconfig)"

// forLoader is commands for such a guest. Nothing may listen at its serial console, so people are sent to its screen.
func forLoader(all []Finding, m Machine) []Finding {
	for i, f := range all {
		cure := strings.ReplaceAll(f.Cure, "the VM's console", "the VM's screen")
		if len(f.set.args) > 0 {
			cure += ", with the kernel argument " + strings.Join(f.set.args, " ") + " " + inLoader
		}
		if f.set.mac != "" {
			cure += ": duet vm set " + cmp.Or(m.Name, "NAME") + " mac=" + f.set.mac
		}
		if f.set.mac != "" && len(f.set.args) == 0 {
			all[i].Mend = map[string]string{"mac": f.set.mac}
		}
		all[i].Cure = cure
	}
	return all
}

// quote makes one word of s for a shell.
func quote(s string) string {
	if strings.ContainsAny(s, "\"$`\\!'") {
		return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
	}
	return `"` + s + `"`
}

// fields splits kernel arguments as the kernel does: spaces within double quotes don't count.
func fields(args string) []string {
	quoted := false
	return strings.FieldsFunc(args, func(r rune) bool {
		if r == '"' {
			quoted = !quoted
		}
		return !quoted && (r == ' ' || r == '\t' || r == '\n')
	})
}

// key is an argument's name, with its sign: "root=".
func key(arg string) string {
	name, _, ok := strings.Cut(arg, "=")
	if ok {
		name += "="
	}
	return name
}

// last returns the value of the last argument that begins with name, such as "root=". Quotes around it don't count.
func last(args []string, name string) (value string, ok bool) {
	for _, a := range args {
		if v, is := strings.CutPrefix(strings.Trim(a, `"`), name); is {
			value, ok = strings.Trim(v, `"`), true
		}
	}
	return value, ok
}
