package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/settings"
)

// bootLimit is how long a server may take to restart, with its firmware's tests.
const bootLimit = 20 * time.Minute

// settingsCommands change a host's settings, and set up its volume.
func settingsCommands() []command {
	return append([]command{
		{
			name: "host set", args: "[HOST] [FIELD=VALUE...]", short: "Change a host's settings, or show them",
			long: "The fields are those of host.json, such as static.address, and password, certificate, update_key, alerts, backup and proxy. " +
				"A list has commas. FIELD= returns to the default, FIELD=@FILE reads the value from a file, " +
				"and a secret FIELD alone asks for it. HOST isn't needed for fields that belong to the pair.\n\n" +
				"A change of network or storage is confirmed as soon as this computer reaches the host again. " +
				"If it doesn't within two minutes, the host undoes the change.",
			example: "duet host set b static.address=192.0.2.11/24 static.gateway=192.0.2.1",
			flags: func(f *pflag.FlagSet) {
				f.String("file", "", "take the changes from a JSON merge patch in `FILE`")
				f.Bool("dry-run", false, "only check the changes")
				f.Bool("this-host-only", false, "keep a change of the pair's fields from the other host")
				f.Bool("no-confirm", false, "leave the confirmation to duet host confirm")
				endLoginsFlag(f)
				restartFlags(f)
			},
			json: true, asks: true, endless: true, scope: relayedAny, run: setHost,
		},
		{
			name: "host confirm", args: "[HOST]", short: "Keep a change of network or storage", example: "duet host confirm b",
			json: true, scope: relayed, run: func(ctx context.Context, e env) error {
				s, err := e.client.ConfirmSettings(ctx, e.host)
				return e.tellSettings(s, err, "host %s keeps its settings")
			},
		},
		{
			name: "host undo", args: "[HOST]", short: "Undo a change of network or storage that isn't confirmed", example: "duet host undo b",
			json: true, scope: relayed, run: func(ctx context.Context, e env) error {
				s, err := e.client.UndoSettings(ctx, e.host)
				return e.tellSettings(s, err, "host %s has its confirmed settings")
			},
		},
	}, volumeCommands()...)
}

func restartFlags(f *pflag.FlagSet) {
	f.Bool("restart", false, "restart the host if the change needs that; its VMs leave first")
	f.Bool("force", false, "restart it also if that ends a guest")
}

// tellSettings prints the outcome of a request. format has the host's name.
func (e env) tellSettings(s api.Settings, err error, format string) error {
	switch {
	case err != nil:
		return err
	case e.json:
		return e.print(s)
	case s.Note != "":
		defer e.note("%s", s.Note)
	}
	return e.say(format, s.Host)
}

func setHost(ctx context.Context, e env) error {
	file := e.text("file")
	if file != "" && len(e.args) > 0 {
		return e.misuse("give --file or FIELD=VALUE, not both")
	}
	now, err := bounded(ctx, e.timeout, func(ctx context.Context) (api.Settings, error) { return e.client.Settings(ctx, e.host) })
	if refusedWith(err, http.StatusNotFound) && e.host == "" {
		return errors.New("the host has an older release, whose settings change only on its disk: update it first")
	}
	if err != nil {
		return err
	}
	var patch []byte
	switch {
	case file != "":
		patch, err = readDefinition(e, file)
	case len(e.args) == 0:
		return e.showSettings(now)
	default:
		patch, err = e.parseSettings(ctx, e.args)
	}
	if err != nil {
		return err
	}
	how := api.SettingsChange{Host: e.host, DryRun: e.on("dry-run"), Alone: e.on("this-host-only")}
	var fields map[string]json.RawMessage
	_ = json.Unmarshal(patch, &fields) // the host says what is wrong with it
	for name := range fields {
		if e.host != "" || !how.Alone && slices.Contains(now.Shared, strings.ToLower(name)) {
			continue
		}
		if e.guessed() && !isSetting(name) {
			return e.misuse("a host has no setting %.40q", name)
		}
		if e.guessed() {
			return e.misuse("%.40s is set for one host, and HOST is missing: one of %s", name, listed(e.target.names(ctx)))
		}
		how.Host = e.target.hosts[0].Name // never the one that answers in its place
	}
	return e.changeSettings(ctx, patch, how, !e.on("no-confirm"))
}

func bounded[T any](ctx context.Context, limit time.Duration, do func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return do(ctx)
}

func (e env) showSettings(s api.Settings) error {
	if e.json {
		return e.print(s)
	}
	e.note("the settings of host %s; secrets that are set: %s", s.Host, cmp.Or(strings.Join(s.Secrets, ", "), "none"))
	for _, line := range []string{s.Undone, pending(s)} {
		if line != "" {
			e.note("%s", line)
		}
	}
	return e.print(s.Fields)
}

// pending says what a change still waits for, or returns "".
func pending(s api.Settings) string {
	confirm := fmt.Sprintf("duet host confirm %s", s.Host)
	switch u := s.Unconfirmed; {
	case s.Waits != "" && u != nil:
		return fmt.Sprintf("the new settings wait while %s, and then need %s within two minutes", s.Waits, confirm)
	case s.Waits != "":
		return "the new settings wait while " + s.Waits
	case len(s.Restart) > 0 && u != nil:
		return fmt.Sprintf("%s must wait for duet host restart %s, and then needs %s within two minutes", listed(s.Restart), s.Host, confirm)
	case len(s.Restart) > 0:
		return fmt.Sprintf("%s must wait for duet host restart %s", listed(s.Restart), s.Host)
	case u != nil && u.SecondsLeft != nil:
		return fmt.Sprintf("the change of %s is undone in %d s without %s", listed(u.Fields), *u.SecondsLeft, confirm)
	}
	return ""
}

// changeSettings sends a patch, and follows it through the restart and the confirmation.
func (e env) changeSettings(ctx context.Context, patch []byte, how api.SettingsChange, confirm bool) error {
	s, err := bounded(ctx, e.timeout, func(ctx context.Context) (api.Settings, error) { return e.client.ChangeSettings(ctx, patch, how) })
	if err != nil {
		return err
	}
	changed, limit := s.Changed, api.ConfirmWithin+time.Minute
	for _, note := range []string{s.Note, s.VolumeNote} {
		if note != "" {
			e.note("%s", note)
		}
	}
	e.warnOfPassword(s.Warning)
	if !how.DryRun {
		e.target.expect(s, patch)
	}
	applies := !how.DryRun && len(changed) > 0 && len(s.Restart) == 0
	if !how.DryRun && len(s.Restart) > 0 && e.wantsRestart(ctx, s) {
		if err := e.restartNamed(ctx, s.Host); err != nil {
			return fmt.Errorf("%w; %s", err, pending(s))
		}
		s.Restart, applies, limit = nil, true, bootLimit
	}
	onTrial := s.Unconfirmed != nil && slices.ContainsFunc(changed, func(f string) bool { return slices.Contains(s.Unconfirmed.Fields, f) })
	where := "on host " + s.Host
	if !how.Alone && s.Note == "" && !slices.ContainsFunc(changed, func(path string) bool {
		field, _, _ := strings.Cut(path, ".")
		return !slices.Contains(s.Shared, field)
	}) {
		where = "for the pair"
	}
	// A new name needs no confirmation, but the next command needs the host to be back.
	if noted := s.Note; applies && (onTrial && confirm || !onTrial && slices.Contains(changed, "name")) {
		if s, err = e.confirmWhenReached(ctx, s.Host, limit); err != nil {
			return err
		}
		if s.Note != "" && s.Note != noted {
			e.note("%s", s.Note)
		} else if where == "for the pair" && hasVolume(s) {
			e.awaitPartner(ctx)
		} else if where == "for the pair" {
			e.awaitNoVolume(ctx)
		}
	}
	if !how.DryRun {
		if err := e.offerToEndHostLogins(ctx, changed); err != nil {
			return err
		}
	}
	line := "changed " + where + ": " + strings.Join(changed, ", ")
	switch s.Changed = changed; {
	case e.json:
		return e.print(s)
	case len(changed) == 0:
		line = "host " + s.Host + " has these settings already"
	case how.DryRun:
		line = "would be " + line
	}
	return e.say("%s", strings.TrimSuffix(line+"; "+pending(s), "; "))
}

func hasVolume(s api.Settings) bool {
	var fields struct{ Volume *struct{} }
	return json.Unmarshal(s.Fields, &fields) != nil || fields.Volume != nil
}

// awaitPartner gives the partner a minute to follow to another volume. No VM starts until then.
func (e env) awaitPartner(ctx context.Context) {
	held := func(v api.VMStatus) bool {
		return v.ErrorReason == api.ReasonVolumeCopy || v.ErrorReason == api.ReasonSettingsUnconfirmed
	}
	e.awaitFollowed(ctx, func(ctx context.Context) (bool, error) {
		s, err := e.client.Status(ctx)
		followed := s.Host.Volume == "ok" && s.Host.TroubleReason != api.ReasonVolumeCopy && !slices.ContainsFunc(s.VMs, held) &&
			!slices.ContainsFunc(s.Components, func(c api.Component) bool { return c.Reason == api.ReasonSettingsUnconfirmed })
		return err == nil && (followed || s.Host.Peer == "") || errors.As(err, new(*api.Error)), err
	})
}

// awaitNoVolume gives both hosts a minute to give their volume up.
func (e env) awaitNoVolume(ctx context.Context) {
	e.awaitFollowed(ctx, func(ctx context.Context) (bool, error) {
		h, err := e.client.Host(ctx)
		for _, name := range []string{h.Name, h.Peer} {
			if s, err := e.client.Settings(ctx, name); err != nil || hasVolume(s) || s.Unconfirmed != nil {
				return false, err
			}
		}
		return err == nil, err
	})
}

// awaitFollowed asks again after an error, since the partner's daemon restarts meanwhile.
func (e env) awaitFollowed(ctx context.Context, followed func(context.Context) (bool, error)) {
	for begun := time.Now(); ctx.Err() == nil && time.Since(begun) < time.Minute; time.Sleep(lookEvery) {
		if done, _ := bounded(ctx, hostLimit, followed); done {
			return
		}
	}
	e.note("the partner hasn't followed yet: see duet status")
}

func (e env) wantsRestart(ctx context.Context, s api.Settings) bool {
	question := fmt.Sprintf("The change of %s needs a restart of host %s. Its VMs leave first. Restart it now?", listed(s.Restart), s.Host)
	return e.on("restart") || e.interactive() && e.ask(ctx, question) == nil
}

func (e env) restartNamed(ctx context.Context, host string) error {
	c, err := e.target.named(ctx, host)
	if err != nil {
		return err
	}
	e.client, e.out = c.client, e.notes
	return restartHost(ctx, e)
}

// expect prepares for reaching a host by the addresses and the token that a change gives it.
func (t *target) expect(s api.Settings, patch []byte) {
	var given struct {
		Token  string
		Static struct{ Address, Address6 netip.Prefix }
	}
	_ = json.Unmarshal([]byte(settings.WithPrefixLengths(string(patch))), &given) // the host has taken it
	for _, m := range t.hosts {
		m.token = cmp.Or(strings.TrimSpace(given.Token), m.token)
		if m.Name != s.Host && len(t.hosts) > 1 {
			continue
		}
		for _, p := range []netip.Prefix{given.Static.Address, given.Static.Address6} {
			if p.IsValid() {
				m.Told = append(m.Told, p.Addr().String())
			}
		}
	}
}

// confirmWhenReached confirms a change over this computer's own connection to the host, which is
// the proof that the host isn't cut off. Only for a host whose address is unknown does the partner
// try. The limit doesn't run while the settings wait for long work.
func (e env) confirmWhenReached(ctx context.Context, host string, limit time.Duration) (api.Settings, error) {
	deadline := time.Now().Add(limit)
	p := e.watch("host " + host)
	defer p.end()
	m, exists, _ := e.target.lookUp(ctx, host) // once: its name may change
	for {
		s, err := bounded(ctx, 2*hostLimit, func(ctx context.Context) (api.Settings, error) {
			if m == nil && exists {
				return e.client.ConfirmSettings(ctx, host)
			}
			c, err := e.target.race(ctx, cmp.Or(m, e.target.hosts[0]), false)
			if err != nil {
				return api.Settings{}, err
			}
			s, err := c.client.ConfirmSettings(ctx, "")
			if err == nil {
				_, _ = e.target.race(ctx, c.host, false) // the login learns a new name
			}
			return s, err
		})
		switch refused, _ := errors.AsType[*api.Error](err); {
		case err == nil, refused != nil && refused.Reason == api.ReasonSettingsUndone:
			return s, err
		case refused != nil && refused.Reason == api.ReasonVolumeOutdated:
			return s, fmt.Errorf("the change isn't confirmed, as %w. It is undone in two minutes, or at once by duet host undo %s", err, host)
		}
		doing := "waiting until it is back with the new settings"
		if waits := e.settingsWait(ctx, host, err); waits != "" {
			doing, deadline = "the new settings wait while "+waits, time.Now().Add(limit)
		} else if ctx.Err() != nil || time.Now().After(deadline) {
			return s, fmt.Errorf("the change isn't confirmed, so host %s undoes it, unless you confirm it in time by another way: %w", host, err)
		}
		p.say(doing + "; duet host undo " + host + " goes back")
		select {
		case <-ctx.Done(): // The next round reports it.
		case <-time.After(lookEvery):
		}
	}
}

// settingsWait returns the long work that has made a host refuse a confirmation, or "".
func (e env) settingsWait(ctx context.Context, host string, err error) string {
	if refused, ok := errors.AsType[*api.Error](err); !ok || refused.Reason != api.ReasonBusy {
		return ""
	}
	s, _ := bounded(ctx, hostLimit, func(ctx context.Context) (api.Settings, error) { return e.client.Settings(ctx, host) })
	return s.Waits
}
