package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/spf13/pflag"
)

const unitHelp = "TARGET may be left out if the portal offers only one unit. " +
	"CHAP secrets are asked for, or taken from DUET_SECRET and DUET_TARGET_SECRET."

func volumeCommands() []command {
	return []command{
		{
			name: "volume discover", args: "PORTAL", short: "List the units that an iSCSI portal offers to the host",
			example: "duet volume discover 192.0.2.5", flags: chapFlags, json: true, run: discoverUnits,
		},
		{
			name: "volume check", args: "[PORTAL] [TARGET]", short: "Show what the volume, or another unit, and its target are like",
			long: "Its exit status is 1 if no pair can work with them. " + unitHelp, example: "duet volume check",
			flags: unitFlags, json: true, run: checkUnit,
		},
		{
			name: "volume format", args: "PORTAL [TARGET]", short: "Format an empty unit, and use it if the pair has no volume",
			long: "A unit that has data is refused. " + unitHelp, example: "duet volume format 192.0.2.5 iqn.2026-01.example:duet",
			flags: unitFlags, json: true, asks: true, endless: true, run: formatUnit,
		},
		{
			name: "volume use", args: "PORTAL [TARGET]", short: "Make a formatted unit the pair's volume; the PORTAL mirror adopts a mirror's disks",
			long:    unitHelp + " duet volume use mirror erases no disk, and needs a witness or --no-witness. " + witnessHelp,
			example: "duet volume use 192.0.2.5 iqn.2026-01.example:duet",
			flags: func(f *pflag.FlagSet) {
				witnessFlags("no-witness")(f)
				restartFlags(f)
				f.String("id", "", "the `ID` of the mirror, if the disks hold several")
			},
			json: true, asks: true, endless: true, run: useVolume,
		},
	}
}

func useVolume(ctx context.Context, e env) error {
	forMirror := slices.ContainsFunc([]string{"address", "code", "portal", "target", "no-witness", "id"}, e.flags.Changed)
	switch {
	case e.args[0] == "mirror":
		return useMirror(ctx, e, forMirror)
	case forMirror:
		return e.misuse("a witness and --id are only for duet volume use mirror")
	}
	u, err := e.findUnit(ctx)
	if err != nil {
		return err
	}
	return e.changeSettings(ctx, u.patch(), api.SettingsChange{}, true)
}

func chapFlags(f *pflag.FlagSet) {
	f.String("user", "", "the CHAP `NAME` by which the hosts authenticate")
	f.String("target-user", "", "the CHAP `NAME` by which the target authenticates")
}

func unitFlags(f *pflag.FlagSet) {
	chapFlags(f)
	f.Int("lun", 0, "the unit's `NUMBER`, if the target has several")
	f.String("portal2", "", "a second `ADDRESS` of the target")
}

// unit is the object "volume" of host.json. Empty fields are there, so that as a patch it replaces
// all that says where the volume is.
type unit struct {
	Portal       string `json:"portal"`
	Portal2      string `json:"portal2"`
	Target       string `json:"target,omitempty"`
	LUN          int    `json:"lun"`
	User         string `json:"user"`
	Secret       string `json:"secret"`
	TargetUser   string `json:"target_user"`
	TargetSecret string `json:"target_secret"`
}

func (u unit) text() json.RawMessage {
	b, _ := json.Marshal(u) // it has only texts and a number
	return b
}

// portal is the command's portal with its credentials.
func (e env) portal(ctx context.Context) (u unit, err error) {
	u = unit{Portal: e.args[0], User: e.text("user"), TargetUser: e.text("target-user")}
	secret := func(user, variable string) (s string) {
		if s = os.Getenv(variable); user == "" || err != nil {
			return ""
		}
		if s == "" {
			s, err = e.readSecret(ctx, "CHAP secret of "+api.OneLine(user)+": ")
		}
		return s
	}
	u.Secret, u.TargetSecret = secret(u.User, "DUET_SECRET"), secret(u.TargetUser, "DUET_TARGET_SECRET")
	return u, err
}

func discoverUnits(ctx context.Context, e env) error {
	u, err := e.portal(ctx)
	if err != nil {
		return err
	}
	units, err := e.client.DiscoverUnits(ctx, u.text())
	switch {
	case err != nil:
		return err
	case e.json:
		return e.print(units)
	}
	return table(e.out, func(w io.Writer) {
		fmt.Fprintln(w, "TARGET\tLUN\tSIZE")
		for _, u := range units {
			if u.Error != "" {
				fmt.Fprintf(w, "%s\t-\t%s\n", api.OneLine(u.Target), api.OneLine(u.Error))
			} else {
				fmt.Fprintf(w, "%s\t%d\t%s\n", api.OneLine(u.Target), u.LUN, sizeText(u.SizeBytes))
			}
		}
	})
}

// findUnit returns the unit that the command line names. The host discovers what it leaves out.
func (e env) findUnit(ctx context.Context) (unit, error) {
	u, err := e.portal(ctx)
	u.Target, u.Portal2 = strings.TrimSpace(e.arg(1)), e.text("portal2")
	u.LUN, _ = e.flags.GetInt("lun") // it fails only for a flag of another type
	if err != nil || u.Target != "" && e.flags.Changed("lun") {
		return u, err
	}
	units, err := bounded(ctx, e.timeout, func(ctx context.Context) ([]api.Unit, error) { return e.client.DiscoverUnits(ctx, u.text()) })
	units = slices.DeleteFunc(units, func(o api.Unit) bool {
		return u.Target != "" && !strings.EqualFold(o.Target, u.Target) || e.flags.Changed("lun") && o.LUN != u.LUN
	})
	switch {
	case len(units) == 1:
		u.Target, u.LUN = units[0].Target, units[0].LUN
	case len(units) > 1:
		return u, e.misuse("the portal offers %d units, which duet volume discover lists: give TARGET and --lun", len(units))
	case u.Target != "": // some targets answer no discovery, and the login says what else is wrong
	case err != nil:
		return u, err
	default:
		return u, fmt.Errorf("the portal offers no unit %d", u.LUN)
	}
	return u, nil
}

func checkUnit(ctx context.Context, e env) error {
	if len(e.args) == 0 {
		r, err := e.client.Volume(ctx)
		return e.tellReport(r, r, err)
	}
	u, err := e.findUnit(ctx)
	if err != nil {
		return err
	}
	check, err := e.client.CheckUnit(ctx, u.text())
	if check.OK && check.Content == api.ContentEmpty && !e.json {
		check.Verdict += "; it is empty, and duet volume format is the next step"
	}
	return e.tellReport(check.Report, check, err)
}

// tellReport prints a report as a table, or the answer that it is a part of as JSON.
func (e env) tellReport(r api.Report, answer any, err error) error {
	switch {
	case err != nil:
	case e.json:
		err = e.print(answer)
	default:
		err = table(e.out, func(w io.Writer) {
			for _, x := range r.Rows {
				fmt.Fprintf(w, "%s\t%s%s\n", api.OneLine(x.Name), api.OneLine(x.Value), r.Mark(x))
			}
		})
	}
	if err == nil && !r.OK {
		err = errors.New(r.Verdict)
	}
	if err != nil || e.json {
		return err
	}
	return e.say("%s", r.Verdict)
}

func formatUnit(ctx context.Context, e env) error {
	u, err := e.findUnit(ctx)
	if err == nil && e.interactive() {
		err = e.ask(ctx, fmt.Sprintf("Unit %d of %s becomes a Duet volume, if it is empty. Go on?", u.LUN, u.Target))
	}
	if err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	check, err := e.client.FormatUnit(limited, u.text())
	if err != nil {
		return err
	}
	now, err := e.client.Settings(limited, "")
	var fields struct{ Volume *unit }
	if err == nil {
		err = json.Unmarshal(now.Fields, &fields)
	}
	if err == nil && check.OK && fields.Volume == nil {
		_, err = e.client.ChangeSettings(limited, u.patch(), api.SettingsChange{})
		check.Verdict += "; it is the pair's volume now"
	}
	return e.tellReport(check.Report, check, err)
}

func (u unit) patch() []byte { return fmt.Appendf(nil, `{"volume": %s}`, u.text()) }
