package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	deviceHelp = "DEVICE is a device or serial number from duet volume disks. " +
		"Data on it is erased only after a question, or with --yes. "
	witnessHelp = "The witness is a computer that runs duet witness (--address), or a small LUN (--portal). " +
		"Secrets are asked for, or taken from DUET_WITNESS_CODE, DUET_SECRET and DUET_TARGET_SECRET."
)

func mirrorCommands() []command {
	return []command{
		{
			name: "volume show", short: "Show the state of the volume, and of a mirror's disks and witness",
			long: "duet volume alone does the same. Its exit status is 1 if a part has failed.", example: "duet volume show",
			alone: true, json: true, run: showVolume,
		},
		{
			name: "volume disks", short: "List both hosts' own disks",
			example: "duet volume disks", json: true, run: showLocalDisks,
		},
		{
			name: "volume mirror", args: "HOST=DEVICE HOST=DEVICE", short: "Mirror a disk of each host, and use that if the pair has no volume",
			long:    deviceHelp + witnessHelp,
			example: "duet volume mirror a=nvme0n1 b=nvme0n1 --address 192.0.2.7",
			flags:   witnessFlags("no-witness"), json: true, asks: true, endless: true, run: createMirror,
		},
		{
			name: "volume witness", short: "Set, change or remove the mirror's witness",
			long:    witnessHelp + " The old witness isn't needed.",
			example: "duet volume witness --portal 192.0.2.5 --target iqn.2026-01.example:witness",
			flags:   witnessFlags("remove"), json: true, asks: true, endless: true, run: setWitness,
		},
		{
			name: "volume replace", args: "HOST DEVICE", short: "Replace a host's disk of the mirror, while the VMs run",
			long:    deviceHelp + "A full resync follows. DEVICE may be the present disk, which discards its data.",
			example: "duet volume replace b nvme1n1", json: true, asks: true, endless: true, run: replaceDisk,
		},
		{
			name: "volume force", args: "HOST", short: "Start the mirror without a vote, while HOST is off",
			long:    "HOST must be powered off. " + atStake + " VMs that lose writes reboot; the command names them first.",
			example: "duet volume force b", json: true, loss: lossByForce, run: forceMirror,
		},
		{
			name: "volume accept", short: "Continue on a volume that has gone back in time",
			long:    "No VM starts on a volume that was rolled back, or on an old or incomplete copy. This gives up the data that it lacks.",
			example: "duet volume accept", json: true, loss: lossByAccepting, run: acceptVolume,
		},
		{
			name: "volume scrub", short: "Start a comparison of the mirror's disks",
			long: "The hosts also do that monthly.", example: "duet volume scrub",
			flags: func(f *pflag.FlagSet) {
				f.Bool("zero-unreadable", false, "instead, overwrite the unreadable sectors that hold up a resync with zeros")
			},
			json: true, asks: true, endless: true, run: scrubMirror,
		},
		{
			name: "volume move", args: "mirror|PORTAL [TARGET]", short: "Move the volume to the mirror, or from there to a unit",
			long:    "All VMs must be off. duet volume mirror makes the mirror first. " + unitHelp,
			example: "duet volume move mirror",
			flags:   func(f *pflag.FlagSet) { unitFlags(f); noWaitFlag(f) },
			json:    true, asks: true, endless: true, run: moveVolume,
		},
	}
}

// witnessFlags are the ways to name a witness. none is the flag for having none.
func witnessFlags(none string) func(*pflag.FlagSet) {
	return func(f *pflag.FlagSet) {
		f.String("address", "", "the `ADDRESS` of duet witness")
		f.String("code", "", "the `CODE` that duet witness prints")
		f.String("portal", "", "the `PORTAL` of the witness's LUN")
		f.String("target", "", "its `TARGET`, if the portal has several")
		unitFlags(f)
		f.Bool(none, false, "have no witness: the death of one of the hosts then needs duet volume force")
	}
}

// findLUN is findUnit for the mirror's requests.
func (e env) findLUN(ctx context.Context) (*api.LUN, error) {
	u, err := e.findUnit(ctx)
	return &api.LUN{
		Portal: u.Portal, Portal2: u.Portal2, Target: u.Target, LUN: u.LUN,
		User: u.User, Secret: u.Secret, TargetUser: u.TargetUser, TargetSecret: u.TargetSecret,
	}, err
}

// chooseWitness returns the witness that the flags name, or nil for none.
func (e env) chooseWitness(ctx context.Context, none string) (_ *api.WitnessChoice, err error) {
	address, portal := e.text("address"), e.text("portal")
	ways := []bool{address != "", portal != "", e.on(none)}
	switch {
	case len(slices.DeleteFunc(ways, func(given bool) bool { return !given })) != 1:
		return nil, e.misuse("give one of --address, --portal and --%s", none)
	case e.on(none):
		return nil, nil
	case portal != "":
		e.args = []string{portal, e.text("target")}
		lun, err := e.findLUN(ctx)
		return &api.WitnessChoice{LUN: lun}, err
	}
	code := cmp.Or(e.text("code"), os.Getenv("DUET_WITNESS_CODE"))
	if code == "" {
		code, err = e.readSecret(ctx, "Code of the witness: ")
	}
	return &api.WitnessChoice{Address: address, Code: code}, err
}

// mayErase asks before data is erased. Unlike with older commands, a script has to say --yes.
func (e env) mayErase(ctx context.Context, what string) error {
	switch {
	case e.yes:
		return nil
	case e.interactive():
		return e.ask(ctx, what+". Erase it?")
	}
	return fmt.Errorf("nothing is changed: %s; --yes erases it", what)
}

// erasing makes a request. If that is refused since it would erase data, it asks and repeats it.
func erasing[T any](ctx context.Context, e env, do func(ctx context.Context, erase bool) (T, error)) (T, error) {
	answer, err := bounded(ctx, e.timeout, func(ctx context.Context) (T, error) { return do(ctx, false) })
	refused := (*api.Error)(nil)
	if !errors.As(err, &refused) || !slices.Contains([]api.Reason{api.ReasonHoldsData, api.ReasonWitnessHoldsData}, refused.Reason) {
		return answer, err
	}
	if err := e.mayErase(ctx, refused.Line); err != nil {
		return answer, err
	}
	return bounded(ctx, e.timeout, func(ctx context.Context) (T, error) { return do(ctx, true) })
}

// chooseDisk finds a host's disk by its serial number or its device, with or without the directory.
// It asks if the disk holds data.
func (e env) chooseDisk(ctx context.Context, host, name string) (c api.MirrorChoice, err error) {
	all, err := bounded(ctx, e.timeout, e.client.LocalDisks)
	found := slices.DeleteFunc(all, func(d api.LocalDisk) bool {
		named := d.Device == name || strings.HasSuffix(d.Device, "/"+name) || name != "" && strings.EqualFold(d.Serial, name)
		return !named || !strings.EqualFold(d.Host, host)
	})
	switch {
	case err != nil:
		return c, err
	case len(found) == 0:
		return c, fmt.Errorf("duet volume disks lists no disk %.60q in host %.40q", name, host)
	case len(found) > 1:
		return c, fmt.Errorf("host %s has %d disks with the serial number %.60q: name the device", host, len(found), name)
	}
	d := found[0]
	if d.Boot {
		return c, fmt.Errorf("%s is the boot disk of host %s, which is never erased", d.Device, d.Host)
	}
	if d.Holds != "" {
		about := strings.TrimPrefix(d.Model+", "+bytesText(d.Bytes), ", ")
		err = e.mayErase(ctx, fmt.Sprintf("%s of host %s (%s) holds %s", d.Device, d.Host, about, d.Holds))
	}
	return api.MirrorChoice{Host: d.Host, Device: d.Device, Erase: d.Holds != ""}, err
}

func createMirror(ctx context.Context, e env) (err error) {
	var setup api.MirrorSetup
	if setup.Witness, err = e.chooseWitness(ctx, "no-witness"); err != nil {
		return err
	}
	for _, word := range e.args {
		host, name, ok := strings.Cut(word, "=")
		if !ok {
			return e.misuse("%.60q lacks its host, as in a=nvme0n1", word)
		}
		d, err := e.chooseDisk(ctx, host, name)
		if err != nil {
			return err
		}
		setup.Disks = append(setup.Disks, d)
	}
	m, err := erasing(ctx, e, func(ctx context.Context, erase bool) (api.Mirror, error) {
		setup.EraseWitness = erase
		return e.client.CreateMirror(ctx, setup)
	})
	if err != nil {
		return err
	}
	e.awaitPartner(ctx)
	done := "the mirror is the pair's volume now, and duet volume shows its first resync"
	if s, err := bounded(ctx, e.timeout, e.client.Status); err == nil && !s.Host.OnMirror {
		done = "the mirror is set up, and duet volume move mirror moves the volume there"
	}
	return e.tellMirror(m, nil, done+"; "+witnessText(setup.Witness))
}

func witnessText(w *api.WitnessChoice) string {
	switch {
	case w == nil:
		return "without a witness no VM counts as protected: duet volume says which host must not fail"
	case w.LUN != nil:
		return fmt.Sprintf("the witness is unit %d of %s", w.LUN.LUN, w.LUN.Target)
	}
	return "the witness is " + w.Address
}

func setWitness(ctx context.Context, e env) error {
	w, err := e.chooseWitness(ctx, "remove")
	if err != nil {
		return err
	}
	m, err := erasing(ctx, e, func(ctx context.Context, erase bool) (api.Mirror, error) {
		return e.client.SetWitness(ctx, api.MirrorWitnessChange{Witness: w, Erase: erase})
	})
	return e.tellMirror(m, err, witnessText(w))
}

func replaceDisk(ctx context.Context, e env) error {
	d, err := e.chooseDisk(ctx, e.args[0], e.args[1])
	if err != nil {
		return err
	}
	m, err := bounded(ctx, e.timeout, func(ctx context.Context) (api.Mirror, error) { return e.client.ReplaceMirrorDisk(ctx, d) })
	return e.tellMirror(m, err, fmt.Sprintf("host %s uses %s now; duet volume shows the resync", d.Host, d.Device))
}

const atStake = "Writes that only that host has are lost. " +
	"If it still runs, both disks change independently, and you will have to erase one of them."

// atForced directs the request to the host whose disk is to be used. A host that has lost its disk
// may still answer.
func (e env) atForced(ctx context.Context) (at env, off string) {
	off = strings.ToLower(e.args[0])
	if h, err := e.client.Host(ctx); err == nil && h.Name == off && e.peer != nil {
		e.client = e.peer
	}
	return e, off
}

func lossByForce(ctx context.Context, e env) (string, error) {
	e, off := e.atForced(ctx)
	// A refusal comes again from the command itself, and a host of 0.3.0 makes no plan.
	plan, _ := e.client.PlanForce(ctx, off)
	return strings.TrimSpace("Make sure that host " + e.args[0] + " is powered off. " + atStake + " " + plan.Text), nil
}

func forceMirror(ctx context.Context, e env) error {
	e, off := e.atForced(ctx)
	m, err := e.client.ForceMirror(ctx, off)
	err = e.tellMirror(m, err, "the volume runs without the disk of host "+off+" now")
	if err == nil && !e.json && m.Forced != nil && (m.Forced.Outdated != nil || m.Forced.Behind) {
		return e.say("%s", m.Forced.Text)
	}
	return err
}

func scrubMirror(ctx context.Context, e env) error {
	if !e.on("zero-unreadable") {
		m, err := bounded(ctx, e.timeout, e.client.ScrubMirror)
		return e.tellMirror(m, err, "the scrub has started; duet volume shows its progress and result")
	}
	s, err := bounded(ctx, e.timeout, e.client.Status)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(s.Components, func(c api.Component) bool { return c.Reason == api.ReasonMirrorUnreadable && c.Name == "" })
	if i < 0 || s.Mirror == nil {
		return errors.New("no unreadable sectors hold up a resync")
	}
	if err := e.mayErase(ctx, s.Components[i].Text+". That data is lost"); err != nil {
		return err
	}
	m, err := bounded(ctx, e.timeout, func(ctx context.Context) (api.Mirror, error) { return e.client.ZeroUnreadable(ctx, s.Mirror.Leader) })
	return e.tellMirror(m, err, "the sectors are zeroed; check the guest's files, and restore those that are damaged")
}

func moveVolume(ctx context.Context, e env) (err error) {
	var move api.VolumeMove
	if e.args[0] != "mirror" {
		if move.To, err = e.findLUN(ctx); err != nil {
			return err
		}
	}
	// Not within runJob, whose timeout would also cover the question.
	j, err := erasing(ctx, e, func(ctx context.Context, erase bool) (api.Job, error) {
		move.Erase = erase
		return e.client.MoveVolume(ctx, move)
	})
	if err := e.runJob(ctx, func(context.Context) (api.Job, error) { return j, err }); err != nil || e.on("no-wait") {
		return err
	}
	// The job ends a moment before the hosts switch to the new volume.
	for begun := time.Now(); ctx.Err() == nil && time.Since(begun) < e.timeout; time.Sleep(lookEvery) {
		if s, err := bounded(ctx, hostLimit, e.client.Status); err == nil && s.Host.OnMirror == (move.To == nil) {
			e.awaitPartner(ctx)
			return nil
		}
	}
	return errors.New("the hosts don't use the new volume yet: see duet status")
}

// tellMirror prints the outcome of a request about the mirror.
func (e env) tellMirror(m api.Mirror, err error, done string) error {
	switch {
	case err != nil:
		return err
	case e.json:
		return e.print(m)
	}
	return e.say("%s", done)
}
