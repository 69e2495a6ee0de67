package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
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
		spoolCommand(),
		{
			name: "volume disks", short: "List both hosts' own disks",
			long:    "At a terminal, a second table has each mirror disk's volume, state and last write, and any disk's health warning.",
			example: "duet volume disks", json: true, run: showLocalDisks,
			flags: func(f *pflag.FlagSet) { f.Bool("long", false, "print the second table to a pipe or file, too") },
		},
		{
			name: "volume mirror", args: "HOST=DEVICE HOST=DEVICE", short: "Mirror a disk of each host, and use that if the pair has no volume",
			long:    deviceHelp + witnessHelp,
			example: "duet volume mirror a=nvme0n1 b=nvme0n1 --address 192.0.2.7",
			flags: func(f *pflag.FlagSet) {
				witnessFlags("no-witness")(f)
				f.String("size", "", "the volume's `SIZE`, such as 900G; by default 0.5 % less than the smaller disk")
			},
			json: true, asks: true, endless: true, run: createMirror,
		},
		{
			name: "volume witness", short: "Set, change or remove the mirror's witness",
			long:    witnessHelp + " The old witness isn't needed.",
			example: "duet volume witness --portal 192.0.2.5 --target iqn.2026-01.example:witness",
			flags:   witnessFlags("remove"), json: true, asks: true, endless: true, run: setWitness,
		},
		{
			name: "volume replace", args: "HOST DEVICE", short: "Replace a host's disk of the mirror, while the VMs run",
			long: deviceHelp + "A working old disk stays in use until the new one is filled. " +
				"DEVICE may be the present disk, which then gets the other disk's data.",
			example: "duet volume replace b nvme1n1", json: true, asks: true, endless: true, run: replaceDisk,
		},
		{
			name: "volume grow", short: "Grow the mirror into the room that both disks have, while the VMs run",
			long: "Replace or enlarge both disks first. A mirror never shrinks.", example: "duet volume grow",
			flags: func(f *pflag.FlagSet) {
				f.String("size", "", "the new `SIZE`, such as 3.5T; by default 0.5 % less than the smaller disk")
			},
			json: true, run: growMirror,
		},
		{
			name: "volume keep", args: "HOST", short: "Keep a host's copy where a scrub has found that the disks differ",
			long:    "The other copy is overwritten, after a question or with --yes. duet disk export --copy reads either copy.",
			example: "duet volume keep a", json: true, asks: true, endless: true, run: keepCopy,
		},
		{
			name: "volume force", args: "HOST", short: "Start the mirror without a vote, while HOST is off",
			long:    "HOST must be powered off. " + atStake + " VMs that lose writes reboot; the command names them first.",
			example: "duet volume force b", json: true, loss: lossByForce, run: forceMirror,
			flags: func(f *pflag.FlagSet) {
				f.Bool("partial", false, "also from a disk whose resync is unfinished, and whose data may be corrupt")
			},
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
				f.Bool("use-older-copy", false, "instead, fill those sectors from a disk that may lack their last write")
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
	return e.consent(ctx, what, "Erase it?", "erases it")
}

// consent needs a person's answer, or --yes. effect is what that flag then does.
func (e env) consent(ctx context.Context, what, question, effect string) error {
	switch {
	case e.yes:
		return nil
	case e.interactive():
		return e.ask(ctx, what+". "+question)
	}
	return fmt.Errorf("nothing is changed: %s; --yes %s", what, effect)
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

// findDisk finds a host's disk by its serial number or its device, with or without the directory.
func (e env) findDisk(ctx context.Context, host, name string) (d api.LocalDisk, err error) {
	all, err := bounded(ctx, e.timeout, e.client.LocalDisks)
	found := slices.DeleteFunc(all, func(d api.LocalDisk) bool {
		named := d.Device == name || strings.HasSuffix(d.Device, "/"+name) || name != "" && strings.EqualFold(d.Serial, name)
		return !named || !strings.EqualFold(d.Host, host)
	})
	switch {
	case err != nil:
		return d, err
	case len(found) == 0:
		return d, fmt.Errorf("duet volume disks lists no disk %.60q in host %.40q", name, host)
	case len(found) > 1:
		return d, fmt.Errorf("host %s has %d disks with the serial number %.60q: name the device", host, len(found), name)
	case found[0].Boot:
		return d, fmt.Errorf("%s is the boot disk of host %s, which is never erased", found[0].Device, found[0].Host)
	}
	return found[0], nil
}

// takeDisk asks if a disk holds data. more continues the sentence that describes it.
func (e env) takeDisk(ctx context.Context, d api.LocalDisk, more string) (c api.MirrorChoice, err error) {
	if d.Holds != "" {
		about := strings.TrimPrefix(d.Model+", "+bytesText(d.Bytes), ", ")
		err = e.mayErase(ctx, fmt.Sprintf("%s of host %s (%s) holds %s%s", d.Device, d.Host, about, d.Holds, more))
	}
	return api.MirrorChoice{Host: d.Host, Device: d.Device, Erase: d.Holds != ""}, err
}

// size is the value of --size, or 0 without that flag.
func (e env) size() (int64, error) {
	if !e.flags.Changed("size") {
		return 0, nil
	}
	n, err := parseSize(e.text("size"))
	return int64(min(n, math.MaxInt64)), err
}

func createMirror(ctx context.Context, e env) (err error) {
	var setup api.MirrorSetup
	if setup.Bytes, err = e.size(); err != nil {
		return err
	}
	if setup.Witness, err = e.chooseWitness(ctx, "no-witness"); err != nil {
		return err
	}
	for _, word := range e.args {
		host, name, ok := strings.Cut(word, "=")
		if !ok {
			return e.misuse("%.60q lacks its host, as in a=nvme0n1", word)
		}
		d, err := e.findDisk(ctx, host, name)
		if err != nil {
			return err
		}
		adoption := ""
		if d.Mirror != nil {
			adoption = ", which duet volume use mirror adopts with its data"
		}
		choice, err := e.takeDisk(ctx, d, adoption)
		if err != nil {
			return err
		}
		setup.Disks = append(setup.Disks, choice)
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

// useMirror adopts a mirror's disks, unless the pair has a mirror and no flag asks for another one.
func useMirror(ctx context.Context, e env, flagged bool) error {
	s, err := bounded(ctx, e.timeout, e.client.Status)
	if err != nil {
		return err
	}
	if s.Mirror == nil || flagged {
		m, w, err := e.adoptMirror(ctx)
		if err != nil {
			return err
		}
		if s, err = bounded(ctx, e.timeout, e.client.Status); err != nil {
			return err
		}
		if s.Host.OnMirror {
			return e.tellMirror(m, nil, e.awaitAdopted(ctx, m)+"; "+witnessText(w))
		}
	}
	return e.changeSettings(ctx, unit{Portal: "mirror"}.patch(), api.SettingsChange{}, true)
}

func (e env) adoptMirror(ctx context.Context) (m api.Mirror, w *api.WitnessChoice, err error) {
	if len(e.args) > 1 {
		return m, nil, e.misuse("a mirror has no TARGET: --id chooses one of several")
	}
	if w, err = e.chooseWitness(ctx, "no-witness"); err != nil {
		return m, nil, err
	}
	m, err = erasing(ctx, e, func(ctx context.Context, erase bool) (api.Mirror, error) {
		return e.client.AdoptMirror(ctx, api.MirrorAdoption{Volume: e.text("id"), Witness: w, EraseWitness: erase})
	})
	return m, w, err
}

// awaitAdopted waits for a mirror that can serve, and returns what is left to do.
func (e env) awaitAdopted(ctx context.Context, m api.Mirror) string {
	const adopted = "the mirror is the pair's volume now, with its data"
	lacking := slices.IndexFunc(m.Disks, func(d api.MirrorDisk) bool { return d.State == api.DiskMissing })
	if m.Leader != "" {
		e.awaitPartner(ctx)
	}
	switch {
	case lacking >= 0 && m.Leader == "":
		return fmt.Sprintf("%s, but waits for the disk of host %s: put that in, or run duet volume force %[2]s", adopted, m.Disks[lacking].Host)
	case lacking >= 0:
		return fmt.Sprintf("%s, but has one copy until duet volume replace %s DEVICE", adopted, m.Disks[lacking].Host)
	case m.Leader == "" || m.State == api.MirrorConflict:
		return adopted + ", but isn't ready: see duet volume"
	}
	return adopted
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
	plan, _ := e.client.PlanForceWith(ctx, api.MirrorForce{Off: off, Partial: e.on("partial")})
	return strings.TrimSpace("Make sure that host " + e.args[0] + " is powered off. " + atStake + " " + plan.Text), nil
}

func forceMirror(ctx context.Context, e env) error {
	e, off := e.atForced(ctx)
	m, err := e.client.ForceMirrorWith(ctx, api.MirrorForce{Off: off, Partial: e.on("partial")})
	err = e.tellMirror(m, err, "the volume runs without the disk of host "+off+" now")
	if err == nil && !e.json && m.Forced != nil && (m.Forced.Outdated != nil || m.Forced.Behind) {
		return e.say("%s", m.Forced.Text)
	}
	return err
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
