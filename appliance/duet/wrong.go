package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"syscall"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/settings"
	"github.com/spf13/cobra"
)

// errUsage says that the command line isn't understood.
var errUsage = errors.New("wrong use")

// hint is where a line about wrong use sends its reader.
const hint = "duet help shows all commands"

// synonyms are duet's verbs for those that people know from other products.
var synonyms = map[string]string{
	"reboot": "restart", "restart": "reboot", "poweroff": "stop shutdown", "poweron": "start",
	"add": "create", "create": "add", "remove": "delete", "delete": "remove", "destroy": "delete",
	"migrate": "switchover", "failover": "switchover test-failover", "maintenance": "drain undrain",
	"resize": "grow", "clone": "copy", "config": "set", "revert": "rollback",
}

// unknown returns the error for words behind a noun that are none of its verbs, or nil. It names
// what may be meant: a synonym, the same verb elsewhere, or a similar one.
func (t *tree) unknown(cmd *cobra.Command, words []string) error {
	c, runs := t.declared[cmd]
	if len(words) == 0 || !cmd.HasSubCommands() || runs && (c.old == "" || len(words) <= c.least()) {
		return nil
	}
	name := strings.TrimPrefix(cmd.CommandPath()+" "+words[0], "duet ")
	var meant, same, similar []string
	walk(t.root, func(other *cobra.Command) {
		switch path := strings.TrimPrefix(other.CommandPath(), "duet "); {
		case other.Hidden:
		case other.Parent() == cmd && slices.Contains(strings.Fields(synonyms[words[0]]), other.Name()):
			meant = append(meant, other.CommandPath())
		case other.Name() == words[0]:
			same = append(same, other.CommandPath())
		case settings.Distance(path, name) <= min(len(words[0])/3, 2):
			similar = append(similar, other.CommandPath())
		}
	})
	if best := cmp.Or(listed(meant), listed(same), listed(similar)); best != "" {
		return fmt.Errorf("%w: there is no command %.40q, but %s", errUsage, name, best)
	}
	return fmt.Errorf("%w: there is no command %.40q", errUsage, name)
}

// missingVerb is the error for a noun alone.
func missingVerb(noun *cobra.Command) error {
	var verbs []string
	for _, c := range noun.Commands() {
		if !c.Hidden {
			verbs = append(verbs, c.Name())
		}
	}
	return fmt.Errorf("%w: %s needs one of the commands %s", errUsage, noun.CommandPath(), listed(verbs))
}

// listed joins words as people do.
func listed(words []string) string {
	if len(words) < 2 {
		return strings.Join(words, "")
	}
	return strings.Join(words[:len(words)-1], ", ") + " and " + words[len(words)-1]
}

// cured adds to an error what its reader can do about it, where the host can't know.
func cured(ctx context.Context, e env, c command, err error) error {
	refused := (*api.Error)(nil)
	switch {
	case err == nil || errors.Is(err, errUsage) || errors.Is(err, errUncertain) || ctx.Err() != nil:
		return err
	case !errors.As(err, &refused):
		if cure := unreached(err); cure != "" {
			return fmt.Errorf("%w; %s", err, cure)
		}
	case refused.Foreign:
		return fmt.Errorf("%w; %s", err, stranger)
	case refused.Status == http.StatusUnauthorized && e.setting("token") != "":
		return e.wrongToken(err)
	case refused.Status == http.StatusUnauthorized && e.target != nil && e.target.saved != nil:
		return fmt.Errorf("the pair doesn't accept the token of login %s; log in again with duet login ADDRESS", e.target.saved.Name)
	case refused.Status == http.StatusUnauthorized:
		return fmt.Errorf("%w; give it by --token, or DUET_TOKEN in the environment", err)
	case refused.Status == http.StatusConflict && (c.name == "vm logs" || c.name == "vm console" || c.name == "vm screen" && refused.Reason != api.ReasonNoScreen):
		return fmt.Errorf("%w; duet status says where it runs, if it does", err)
	case refused.Status == http.StatusNotFound && slices.ContainsFunc([]string{"adopt", "grow", "keep", "older"}, func(route string) bool {
		return refused.Line == "there is no POST /v1/volume/mirror/"+route
	}):
		return errors.New("the host has an older release, which can't do that with a mirror: update it first")
	case refused.Status == http.StatusNotFound && c.jobs && e.client != nil && e.lacksJobs(ctx):
		return errors.New("the host has an older release, without VM backups, snapshots and jobs: update it first")
	case refused.Status == http.StatusNotFound && strings.HasPrefix(c.args, "VM") && !slices.Contains([]string{"vm restore", "backup delete"}, c.name) && e.client != nil:
		ctx, cancel := context.WithTimeout(ctx, hostLimit)
		defer cancel()
		vm := e.args[0]
		list, unknown := e.client.VMs(ctx)
		if unknown != nil || slices.ContainsFunc(list, func(v api.VM) bool { return v.Name == vm }) {
			return err
		}
		return fmt.Errorf("there is no VM %.40q; %s", vm, nearest(list, vm))
	}
	return err
}

// wrongToken names where a refused token came from: a forgotten DUET_TOKEN overrides a good login.
func (e env) wrongToken(err error) error {
	switch {
	case e.flags.Changed("token"):
		return fmt.Errorf("%w; check --token", err)
	case e.target != nil && e.target.saved != nil:
		return fmt.Errorf("the pair doesn't accept the token in DUET_TOKEN, which overrides login %s: unset it", e.target.saved.Name)
	}
	return fmt.Errorf("%w; check DUET_TOKEN in the environment", err)
}

// maxNamed is how many VMs a line names.
const maxNamed = 8

// nearest names the VMs that there are, the most similar first.
func nearest(list []api.VM, name string) string {
	if len(list) == 0 {
		return "the host has none yet: duet vm create defines one"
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
