package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"syscall"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/settings"
)

// errUsage says that the command line isn't understood.
var errUsage = errors.New("wrong use")

// hint is where a line about wrong use sends its reader.
const hint = "duet help shows all commands"

// find looks up the command of a line with at least one word, and its name.
func find(line []string) (string, command, error) {
	name, n := line[0], len(line)-1
	if name == "vm" && n >= 2 || n >= 1 && (name == "host" || name == "disk" || name == "volume" || name == "user") {
		name += " " + line[1]
	}
	c, ok := commands[name]
	switch {
	case !ok:
		return name, c, unknown(name)
	case strange(name, line) != "":
		return name, c, fmt.Errorf("%w: there is no flag %s: it is duet %s", errUsage, strange(name, line), synopsis(name))
	case n < c.min || n > c.max:
		return name, c, miscounted(name, line[strings.Count(name, " ")+1:])
	}
	return name, c, nil
}

// strange is the first flag of a line that its command hasn't.
func strange(name string, line []string) string {
	for _, word := range line {
		flag, _, _ := strings.Cut(word, "=")
		if strings.HasPrefix(flag, "--") && !strings.Contains(about(name), flag) {
			return flag
		}
	}
	return ""
}

// miscounted is the error for a command with too few arguments, or too many.
func miscounted(name string, args []string) error {
	t, _ := lookUp(name)
	if all := needed(t.args); len(args) < len(all) {
		missing, verb := all[len(args):], "is"
		if len(missing) > 1 {
			verb = "are"
		}
		return fmt.Errorf("%w: %s %s missing: duet %s", errUsage, listed(missing), verb, synopsis(name))
	}
	return fmt.Errorf("%w: it is duet %s", errUsage, synopsis(name))
}

// unknown is the error for a command that there isn't. It names those that others would write so: vm start is start, and switchover is
// vm switchover.
func unknown(name string) error {
	last := name[strings.LastIndexByte(name, ' ')+1:]
	var meant []string
	for _, c := range slices.Sorted(maps.Keys(commands)) {
		if c == last || strings.HasSuffix(c, " "+last) {
			meant = append(meant, c)
		}
	}
	if len(meant) == 0 { // a slip of the finger, then
		for _, c := range slices.Sorted(maps.Keys(commands)) {
			if settings.Distance(c, name) <= min(len(name)/3, 2) {
				meant = append(meant, c)
			}
		}
	}
	if _, two := lookUp(name); len(meant) == 0 && !two {
		for _, c := range slices.Sorted(maps.Keys(commands)) {
			if strings.HasPrefix(c, name+" ") { // disk is the beginning of several
				meant = append(meant, c)
			}
		}
	}
	if len(meant) == 0 {
		return fmt.Errorf("%w: there is no command %.40q", errUsage, name)
	}
	for i, c := range meant {
		meant[i] = "duet " + synopsis(c)
	}
	return fmt.Errorf("%w: there is no command %.40q, but %s", errUsage, name, listed(meant))
}

// listed joins words as people do.
func listed(words []string) string {
	if len(words) < 2 {
		return strings.Join(words, "")
	}
	return strings.Join(words[:len(words)-1], ", ") + " and " + words[len(words)-1]
}

// parse reads the flags of a command.
func parse(f *flag.FlagSet, args []string) error {
	f.SetOutput(io.Discard)
	err := f.Parse(args)
	if err == nil || errors.Is(err, flag.ErrHelp) {
		return err
	}
	// Package flag writes one dash, and people two.
	text := strings.NewReplacer("flag provided but not defined: -", "there is no flag --", "for flag -", "for --", "flag needs an argument: -", "a value is missing behind --").
		Replace(err.Error())
	if _, ok := lookUp(f.Name()); ok {
		text += ": it is duet " + synopsis(f.Name())
	}
	return fmt.Errorf("%w: %s", errUsage, text)
}

// nameOf returns the VM that a command's arguments name, or nothing.
func nameOf(name string, args []string) string {
	t, _ := lookUp(name)
	i := slices.IndexFunc(needed(t.args), func(word string) bool { return word == "NAME" || word == "VM" })
	at := i + strings.Count(name, " ") // behind the command's second word
	if i < 0 || at >= len(args) {
		return ""
	}
	return args[at]
}

// cured adds to an error what its reader can do about it, where the host can't know.
func cured(ctx context.Context, e env, name string, err error) error {
	refused := (*api.Error)(nil)
	switch {
	case err == nil || errors.Is(err, errUsage) || ctx.Err() != nil:
		return err
	case !errors.As(err, &refused):
		if cure := unreached(err); cure != "" {
			return fmt.Errorf("%w; %s", err, cure)
		}
	case refused.Foreign:
		return fmt.Errorf("%w; %s", err, stranger)
	case refused.Status == http.StatusUnauthorized:
		return fmt.Errorf("%w; give it by --token, or DUET_TOKEN in the environment", err)
	case refused.Status == http.StatusConflict && (name == "console" || name == "vm console" || name == "vm screen" && refused.Reason != api.ReasonNoScreen):
		return fmt.Errorf("%w; duet status says where it runs, if it does", err)
	case refused.Status == http.StatusNotFound && !strings.HasPrefix(name, "user"):
		ctx, cancel := context.WithTimeout(ctx, hostLimit)
		defer cancel()
		vm := nameOf(name, e.args)
		list, unknown := e.client.VMs(ctx)
		if unknown != nil || vm == "" || slices.ContainsFunc(list, func(v api.VM) bool { return v.Name == vm }) {
			return err
		}
		if _, ok := commands["vm "+vm]; ok && name == "vm" {
			return miscounted("vm "+vm, nil)
		}
		return fmt.Errorf("there is no VM %.40q; %s", vm, nearest(list, vm))
	}
	return err
}

// maxNamed is how many VMs a line names.
const maxNamed = 8

// nearest names the VMs that there are, the most similar first.
func nearest(list []api.VM, name string) string {
	if len(list) == 0 {
		return "the host has none yet: duet create FILE defines one"
	}
	names := make([]string, len(list))
	for i, v := range list {
		names[i] = v.Name
	}
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(settings.Distance(a, name), settings.Distance(b, name)) })
	if more := len(names) - maxNamed; more > 0 {
		names = append(names[:maxNamed], fmt.Sprintf("%d more", more))
	}
	return "there is " + listed(names)
}

// stranger is for an address where something else answers.
var stranger = fmt.Sprintf("what answers there is no Duet host, whose port is %d", api.Port)

// unreached says what to look at when a host can't be talked to.
func unreached(err error) string {
	var dns *net.DNSError
	var late net.Error
	switch {
	case errors.As(err, &dns):
		return "give the address that the host's screen shows"
	case errors.As(err, &tls.RecordHeaderError{}):
		return stranger
	case errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, syscall.ECONNRESET), errors.Is(err, io.EOF):
		return fmt.Sprintf("is that the address on the host's screen? Its port is %d", api.Port)
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH), errors.As(err, &late) && late.Timeout():
		return "is the host on, and is that the address on its screen?"
	}
	return ""
}
