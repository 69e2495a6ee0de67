package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/settings"
)

func showDisks(ctx context.Context, e env) error {
	list, err := e.client.Disks(ctx)
	if err != nil {
		return err
	}
	if len(e.args) > 0 {
		list = slices.DeleteFunc(list, func(d api.Disk) bool { return d.VM != e.args[0] })
	}
	if e.json {
		return e.print(list)
	}
	return table(e.out, func(w io.Writer) {
		fmt.Fprintln(w, "VM\tDISK\tSIZE\tSTATE\tERROR")
		for _, d := range list {
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", api.OneLine(d.VM), api.OneLine(d.Name), sizeText(d.SizeBytes), api.OneLine(diskState(d)), api.OneLine(d.Error))
		}
	})
}

var sizeText = settings.SizeText

// parseSize takes a number of bytes, or of KiB to TiB with K, M, G or T behind it.
func parseSize(s string) (uint64, error) {
	n, err := settings.Size(s)
	if err != nil {
		return 0, fmt.Errorf("%w: %w", errUsage, err)
	}
	if n == 0 {
		return 0, fmt.Errorf("%w: %.40q is not a size such as 512M or 20G", errUsage, s)
	}
	if number := strings.TrimSpace(s); n < 4096 && strings.Trim(number, "0123456789") == "" {
		return 0, fmt.Errorf("size %s has no unit, so it counts bytes: write %[1]sG or %[1]sM", number)
	}
	return n, nil
}

// resize makes the command that gives a disk a size.
func resize(do func(c *api.Client, ctx context.Context, vm, disk string, n uint64) (api.Disk, error), done string) func(context.Context, env) error {
	return func(ctx context.Context, e env) error {
		n, err := parseSize(e.args[2])
		if err != nil {
			return err
		}
		d, err := do(e.client, ctx, e.args[0], e.args[1], n)
		if err != nil {
			return err
		}
		if d, err = settle(ctx, e, d); err != nil {
			return err
		}
		if d.SizeBytes != n {
			return fmt.Errorf("disk %s of VM %s has %s: %s", d.Name, d.VM, sizeText(d.SizeBytes), e.whyNotGrown(ctx, d))
		}
		_, err = fmt.Fprintf(e.out, "disk %s of VM %s %s, %s\n", d.Name, d.VM, done, sizeText(n))
		return err
	}
}

func growDisk(ctx context.Context, e env) error {
	err := resize((*api.Client).GrowDisk, "has grown")(ctx, e)
	if err == nil {
		e.note("next, in the guest: enlarge the partition with growpart, then its file system with resize2fs or xfs_growfs")
	}
	return err
}

// whyNotGrown returns the outcome of a disk's last grow job, which the disk itself doesn't keep.
func (e env) whyNotGrown(ctx context.Context, d api.Disk) string {
	list, _ := bounded(ctx, hostLimit, e.client.Jobs) // an older host has none
	for _, j := range slices.Backward(list) {
		if j.Kind == api.JobGrow && j.VM == d.VM && j.Target == d.Name && j.Text != "" {
			return j.Text
		}
	}
	return "the change was interrupted; see duet events"
}

func copyDisk(ctx context.Context, e env) error {
	to := api.DiskName{VM: e.args[2], Disk: e.args[3]}
	d, err := e.client.CopyDisk(ctx, e.args[0], e.args[1], to)
	if err != nil {
		return err
	}
	if _, err := settle(ctx, e, d); err != nil {
		return err
	}
	_, err = fmt.Fprintf(e.out, "disk %s of VM %s is a copy of disk %s of VM %s\n", to.Disk, to.VM, e.args[1], e.args[0])
	return err
}

// settleEvery is how often a disk is looked at while something is done to it.
const settleEvery = time.Second

// settle waits until nothing is done to a disk any more, and says how far it is.
func settle(ctx context.Context, e env, d api.Disk) (api.Disk, error) {
	tick := time.NewTicker(settleEvery)
	defer tick.Stop()
	p := e.watch(fmt.Sprintf("disk %s of VM %s", d.Name, d.VM))
	defer p.end()
	wasNew := d.State == "new"
	for d.Doing != "" || d.State == "new" {
		if d.Error != "" && d.Doing == "" {
			break
		}
		p.say(d.Doing)
		p.count(int64(d.Percent/100*float64(d.SizeBytes)), int64(d.SizeBytes))
		select {
		case <-tick.C:
		case <-ctx.Done():
			return d, errors.New("the host continues; duet disk list shows the progress")
		}
		list, err := bounded(ctx, e.timeout, e.client.Disks)
		if err != nil {
			return d, err
		}
		i := slices.IndexFunc(list, func(x api.Disk) bool { return x.VM == d.VM && x.Name == d.Name })
		if i < 0 {
			return d, fmt.Errorf("disk %s of VM %s isn't there any more", d.Name, d.VM)
		}
		d = list[i]
	}
	if d.Error != "" {
		return d, errors.New(d.Error)
	}
	if wasNew && d.State == "partial" { // only the host that ran the job has its error
		return d, fmt.Errorf("disk %s of VM %s is incomplete; duet job list shows why", d.Name, d.VM)
	}
	return d, nil
}

func deleteDisk(ctx context.Context, e env) error {
	if err := e.client.DeleteDisk(ctx, e.args[0], e.args[1]); err != nil {
		return err
	}
	_, err := fmt.Fprintf(e.out, "disk %s of VM %s is deleted\n", e.args[1], e.args[0])
	return err
}

func exportDisk(ctx context.Context, e env) error {
	image, size, err := e.openExport(ctx, e.args[0], e.args[1])
	if err != nil {
		return err
	}
	defer image.Close()
	p := e.watch(fmt.Sprintf("disk %s of VM %s", e.args[1], e.args[0]))
	defer p.end()
	c := &counter{Reader: image, size: size, progress: p}
	path := e.args[2]
	if path == "-" {
		_, err := io.Copy(e.out, c)
		return broken(err, c.n, size)
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	err = sparse(f, c)
	p.end()
	if err = errors.Join(broken(err, c.n, size), f.Close()); err != nil {
		_ = os.Remove(path) // half a disk is of no use
		return err
	}
	_, err = fmt.Fprintf(e.out, "%s is disk %s of VM %s, %d bytes\n", path, e.args[1], e.args[0], c.n)
	return err
}

// broken says how far an export came that wasn't complete.
func broken(err error, n, size int64) error {
	if err == nil && n == size {
		return nil
	}
	if err == nil {
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("the export broke off after %d of %d bytes: %w", n, size, err)
}

// hole is the unit in which zeros are left out of a file.
const hole = 64 << 10

// sparse copies into a new file, and leaves holes for zeros.
func sparse(f *os.File, from io.Reader) error {
	zero, buf := make([]byte, hole), make([]byte, hole)
	var at int64
	for {
		n, err := io.ReadFull(from, buf)
		if string(buf[:n]) != string(zero[:n]) {
			if _, err := f.WriteAt(buf[:n], at); err != nil {
				return err
			}
		}
		at += int64(n)
		switch {
		case errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF):
			return f.Truncate(at)
		case err != nil:
			return err
		}
	}
}
