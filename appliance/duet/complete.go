package main

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/volume/vmfield"
)

// completeLimit is how long a shell waits for the hosts.
const completeLimit = 3 * time.Second

// hostFields are those of duet host set. A test compares them with the host's types, which don't
// build on every system that duet runs on.
const hostFields = `alerts.after_minutes alerts.ca alerts.heartbeat.interval_s alerts.heartbeat.url
		alerts.mail.from alerts.mail.password alerts.mail.security alerts.mail.server alerts.mail.to
		alerts.mail.user alerts.syslog.server alerts.syslog.transport alerts.webhook.url
		backup.access_key backup.at backup.ca backup.encrypt backup.exclude backup.host_key
		backup.keep_daily backup.keep_last backup.keep_monthly backup.keep_weekly backup.no_verify backup.password
		backup.plain_http backup.rate_mib backup.region backup.secret_key backup.ssh_key
		backup.time_zone backup.url bond.lacp bond.nics certificate direct management mtu name ntp
		password plain_http proxy.bypass proxy.password proxy.url proxy.user
		stall_limit_ms static.address static.address6 static.dns static.gateway
		static.gateway6 storage syslog.fingerprint syslog.server token update_key ups.name
		ups.password ups.server ups.shutdown_after_minutes ups.user vlan volume.digests volume.lun volume.portal volume.portal2
		volume.secret volume.target volume.target_secret volume.target_user volume.user`

// fieldWords returns a command's fields, each with its "=". A secret has none, so that duet asks
// for
// it, and it stays out of the shell's history.
func fieldWords(path string) []string {
	words := []string{"nic", "nic2"}
	for _, f := range vmfield.All {
		if f.Change != vmfield.Never {
			words = append(words, cmp.Or(f.Word, f.Name))
		}
	}
	slices.Sort(words)
	if path == "duet host set" {
		words = strings.Fields(hostFields)
	}
	for i, word := range words {
		if !secretSetting.MatchString(word) {
			words[i] += "="
		}
	}
	return words
}

// completer completes the arguments that these placeholders stand for.
func (t *tree) completer(placeholders string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, begun string) ([]string, cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(cmd.Context(), completeLimit)
		defer cancel()
		e := t.base
		e.args, e.flags, e.notes, e.timeout = args, cmd.Flags(), io.Discard, completeLimit
		var found []string
		directive := cobra.ShellCompDirectiveNoFileComp
		for _, kind := range kindsAt(strings.Fields(placeholders), len(args)) {
			switch kind {
			case "FILE":
				directive = cobra.ShellCompDirectiveDefault
			case "FOLDER":
				directive = cobra.ShellCompDirectiveFilterDirs
			}
			for _, word := range candidates(ctx, e, cmd.CommandPath(), kind) {
				if strings.HasPrefix(word, begun) {
					found = append(found, word)
				}
			}
		}
		if len(found) > 0 && !slices.ContainsFunc(found, func(word string) bool { return !strings.HasSuffix(word, "=") }) {
			directive |= cobra.ShellCompDirectiveNoSpace // the value follows
		}
		return found, directive
	}
}

// kindsAt returns what the argument with that index may be. [HOST] may have been left out.
func kindsAt(placeholders []string, i int) (kinds []string) {
	for at, p := range placeholders {
		skipped := at == i+1 && placeholders[0] == "[HOST]"
		if at == i || skipped || at < i && strings.Contains(p, "...") {
			kinds = append(kinds, strings.Split(strings.Trim(p, "[]."), "|")...)
		}
	}
	return kinds
}

// candidates returns the words of a kind. Errors leave the list empty: a shell can't show them.
func candidates(ctx context.Context, e env, path, kind string) []string {
	switch kind {
	case "VM", "TO-VM":
		return vmNames(ctx, e)
	case "USER":
		return namesOf(ctx, e, (*api.Client).Users, func(u api.User) string { return u.Name })
	case "SNAPSHOT":
		snapshots := func(c *api.Client, ctx context.Context) ([]api.Snapshot, error) { return c.Snapshots(ctx, e.arg(0)) }
		return namesOf(ctx, e, snapshots, func(s api.Snapshot) string { return s.Name })
	case "JOB":
		return namesOf(ctx, e, (*api.Client).Jobs, func(j api.Job) string {
			if j.State != api.JobRunning {
				return ""
			}
			return j.ID
		})
	case "FIELD=VALUE":
		return fieldWords(path)
	case "HOST":
		t, err := findTarget(e)
		if err != nil {
			return nil
		}
		defer t.close()
		return t.names(ctx)
	case "LOGIN":
		names, _ := loginNames()
		return names
	case strings.ToLower(kind):
		return []string{kind}
	}
	return nil
}

// vmNames returns the names of the pair's VMs, or nothing if no host tells them.
func vmNames(ctx context.Context, e env) []string {
	return namesOf(ctx, e, (*api.Client).VMs, func(v api.VM) string { return v.Name })
}

// namesOf asks a host for a list, and returns the names in it that aren't empty.
func namesOf[T any](ctx context.Context, e env, get func(*api.Client, context.Context) ([]T, error), name func(T) string) (names []string) {
	e, err := command{}.connect(ctx, e)
	defer e.target.close()
	if err != nil {
		return nil
	}
	list, _ := get(e.client, ctx)
	for _, item := range list {
		if n := name(item); n != "" {
			names = append(names, n)
		}
	}
	return slices.Compact(names)
}
