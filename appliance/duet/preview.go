package main

import (
	"context"
	"fmt"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/spf13/pflag"
)

// oldHost is why a host of release 0.3.0 makes no disconnected copy.
const oldHost = "this host's release can't disconnect network cards"

func linkFlags(f *pflag.FlagSet) {
	f.Bool("disconnected", false, "disconnect its network cards; the default at a terminal if the original exists")
	f.Bool("connected", false, "leave its network cards as the original has them; the default for scripts")
}

// previews reports whether the host previews copies and disconnects cards, as from 0.4.0 on.
func (e env) previews(ctx context.Context) (bool, error) {
	h, err := bounded(ctx, e.timeout, e.client.Host)
	return h.SATA != "", err
}

// preview prints what a copy loses or duplicates, and disconnects the cards of one whose original
// exists, unless a flag has decided. It returns a warning if the cards can't be disconnected.
func (e env) preview(ctx context.Context, r api.PreviewRequest) (warning string, err error) {
	p, err := e.askPreview(ctx, r)
	if err != nil {
		return "", err
	}
	for _, line := range p.Lines {
		e.note("%s", api.OneLine(line))
	}
	switch {
	case p.Original == "" || e.flags.Changed("connected") || e.flags.Changed("disconnected"):
		return "", nil
	case p.CannotDisconnect != "":
		return fmt.Sprintf("VM %s will be CONNECTED to the network of %s, since %s.", r.Name, p.Original, p.CannotDisconnect), nil
	}
	e.note("So the network cards of %s are disconnected, unless you give --connected. duet vm set %[1]s disconnected=no connects the first one later.", r.Name)
	return "", e.flags.Set("disconnected", "true")
}

func (e env) askPreview(ctx context.Context, r api.PreviewRequest) (p api.Preview, err error) {
	can, err := e.previews(ctx)
	switch {
	case err != nil:
		return p, err
	case can:
		return e.client.PreviewCopy(ctx, r)
	case r.Kind == api.JobRollback || r.Replace:
		p.Lines = []string{"This host's release takes all settings back, and DELETES each disk that was added since."}
	}
	list, err := e.client.VMs(ctx)
	for _, v := range list {
		if v.Name == r.VM && r.Kind != api.JobRollback && r.Name != r.VM {
			p.Original, p.CannotDisconnect = v.Name, oldHost
		}
	}
	return p, err
}

// disconnects reports whether a copy's cards are to be disconnected. A person who has said --yes
// wasn't asked, and gets the command's preview here. Scripts get none.
func (e env) disconnects(ctx context.Context, preview func(context.Context, env) (string, error)) (bool, error) {
	if e.on("connected") && e.on("disconnected") {
		return false, e.misuse("give --connected or --disconnected, not both")
	}
	if _, script := e.in.(scripted); e.yes && !script && terminal(e.in) {
		text, err := bounded(ctx, e.timeout, func(ctx context.Context) (string, error) { return preview(ctx, e) })
		if err != nil {
			return false, err
		}
		if text != "" {
			e.note("%s", api.OneLine(text))
		}
	}
	if !e.on("disconnected") {
		return false, nil
	}
	can, err := e.previews(ctx)
	if err == nil && !can {
		err = fmt.Errorf("nothing is copied, since %s: update both hosts first", oldHost)
	}
	return true, err
}
