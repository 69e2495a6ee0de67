package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// installPoll is how often the host is asked how far it is.
const installPoll = time.Second

// install shows the host's disks, or puts its system on one after a question.
func install(ctx context.Context, e env) error {
	list, err := e.client.HostDisks(ctx)
	if err != nil {
		return err
	}
	if len(e.args) == 0 {
		return showHostDisks(e, list)
	}
	if e.json {
		return fmt.Errorf("%w: --json shows the disks: duet host install --json", errUsage)
	}
	name := e.args[0]
	i := slices.IndexFunc(list, func(d api.HostDisk) bool { return d.Name == name })
	switch {
	case i < 0:
		return fmt.Errorf("the host has no disk %.40q beside the one that it runs from: duet host install shows them", name)
	case list[i].Refused != "":
		return errors.New(api.OneLine(list[i].Refused))
	}
	if !e.yes {
		fmt.Fprintf(e.notes, "All that is on the host's disk %s will be erased. Type %s to continue: ", describeDisk(list[i]), name)
		answer, err := readLine(ctx, e.in)
		if err != nil {
			return err
		}
		if strings.TrimSpace(answer) != name {
			return fmt.Errorf("nothing is written: the answer wasn't %s", name)
		}
	}
	if err := e.client.Install(ctx, name); err != nil {
		return err
	}
	return followInstall(ctx, e, name)
}

// describeDisk names a disk for a person: "sda (ATA Server SSD, 512.0 GB)".
func describeDisk(d api.HostDisk) string {
	about := fmt.Sprintf("%.1f GB", float64(d.SizeBytes)/1e9)
	if d.Model != "" {
		about = api.OneLine(d.Model) + ", " + about
	}
	return api.OneLine(d.Name) + " (" + about + ")"
}

func showHostDisks(e env, list []api.HostDisk) error {
	if e.json {
		return e.print(list)
	}
	if len(list) == 0 {
		_, err := fmt.Fprintln(e.out, "the host has no disk beside the one that it runs from")
		return err
	}
	return table(e.out, func(w io.Writer) {
		fmt.Fprintln(w, "DISK\tMODEL\tSIZE\tSTATE")
		for _, d := range list {
			state := "can have the system"
			switch {
			case d.Error != "":
				state = "failed: " + d.Error
			case d.Doing != "" && d.Percent < 100:
				state = fmt.Sprintf("%s, %d %%", d.Doing, d.Percent)
			case d.Doing != "":
				state = d.Doing
			case d.Refused != "":
				state = d.Refused
			}
			fmt.Fprintf(w, "%s\t%s\t%.1f GB\t%s\n", api.OneLine(d.Name), api.OneLine(d.Model), float64(d.SizeBytes)/1e9, api.OneLine(state))
		}
	})
}

// followInstall shows how far the host is until it is done.
func followInstall(ctx context.Context, e env, name string) error {
	p := e.watch("disk " + name)
	defer p.end()
	for {
		list, err := e.client.HostDisks(ctx)
		if err != nil {
			return fmt.Errorf("%w; the host continues: duet host install shows the progress", err)
		}
		i := slices.IndexFunc(list, func(d api.HostDisk) bool { return d.Name == name })
		switch {
		case i < 0:
			return fmt.Errorf("disk %s is gone", name)
		case list[i].Error != "":
			return errors.New(api.OneLine(list[i].Error))
		case list[i].Doing == api.DiskInstalled:
			p.end()
			_, err := fmt.Fprintf(e.out, "%s has the system, and reads back right. Take out the stick if there is one, and restart the host (duet host restart): it is the same one then\n", name)
			return err
		}
		p.say(list[i].Doing)
		p.count(int64(list[i].SizeBytes)/100*int64(list[i].Percent), int64(list[i].SizeBytes))
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w; the host continues: duet host install shows the progress", ctx.Err())
		case <-time.After(installPoll):
		}
	}
}
