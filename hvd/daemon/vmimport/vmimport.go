// Package vmimport plans the import of a VM, fills its disks, and resumes an import that broke off.
// The CLI runs it against a host's API, and the daemon against its own operations.
package vmimport

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
	"github.com/duet-ft/duet/hvd/settings"
)

// Stdin is the Path of standard input.
const Stdin = "standard input"

// Host has the operations that an import needs, as api.Client describes them.
type Host struct {
	Create     func(_ context.Context, definition []byte) (api.VM, error)
	Redefine   func(_ context.Context, vm string, patch []byte) (json.RawMessage, error)
	Disks      func(context.Context) ([]api.Disk, error)
	GrowDisk   func(_ context.Context, vm, disk string, n uint64) (api.Disk, error)
	CheckImage func(_ context.Context, vm, disk string, _ diskimage.Sample) (api.ImageCheck, error)
	Import     func(_ context.Context, vm, disk string, _ io.Reader, size int64, asIs bool, sectorBytes int) (api.Disk, error)
	ImportRest func(_ context.Context, vm, disk string, from int64, _ io.Reader) (api.Disk, error)
	Sums       func(_ context.Context, vm, disk string, from int64) (api.DiskSums, error)
	Export     func(_ context.Context, vm, disk string, _ io.Writer) error // only for images of a formats.Far
	Timeout    time.Duration                                               // for Create, Redefine and Disks
}

// Import carries out a plan. Put and Send need only the plan's Options.
type Import struct {
	Plan
	Host Host

	Note func(format string, args ...any)
	// Warn, if set, gets the obstacles of a first disk that the plan hadn't seen, before its copy.
	Warn func([]api.DiskFinding)
	// Watch shows the progress of a step until end is called. doing is empty while an image is sent.
	Watch func(disk, doing string) (count func(done, total int64), end func())
	// Filled gets a disk that holds its image of n bytes. n is -1 if an earlier try has filled it.
	Filled func(d api.Disk, n int64)
}

// ErrOtherVM says that the VM of that name isn't one that this import has begun.
var ErrOtherVM = errors.New("give another name")

// Begin defines the VM and returns it. If an earlier try has done that, it returns the disks as
// that has left them. Fill follows.
func (im Import) Begin(ctx context.Context) (v api.VM, before []api.Disk, err error) {
	// The host still writes for a moment what it has got of an import that broke off.
	before, err = im.await(ctx, func(d api.Disk) bool { return d.Doing == "importing" })
	if err != nil || im.brokeOff(before) {
		return v, before, err
	}
	if len(before) > 0 {
		return v, nil, fmt.Errorf("there is a VM %s already, which this import can't resume: %w", im.Name, ErrOtherVM)
	}
	ctx, cancel := context.WithTimeout(ctx, im.Host.Timeout)
	defer cancel()
	def := im.Definition()
	for _, field := range im.derived { // adapt sets them
		delete(def, field)
	}
	text, _ := json.Marshal(def) // its fields came from JSON
	v, err = im.Host.Create(ctx, text)
	inherited := im.Fields["more_nics"] != nil && im.wished["more_nics"] == nil
	if inherited && olderPartner(err) {
		im.Fields = maps.Clone(im.Fields)
		delete(im.Fields, "more_nics")
		im.Note("the VM has only its first network card, as the release of the other host knows no more. After an update: duet vm set %s nic2=mac=ADDRESS", im.Name)
		return im.Begin(ctx)
	}
	return v, nil, WithoutPlace(err)
}

// Fill imports the disks. One that was ready before is never written to, and nothing is written
// until each of those is known to hold its image: else two VMs' disks would be mixed.
func (im Import) Fill(ctx context.Context, m *formats.Machine, before []api.Disk) error {
	im.Host = im.lateSATA()
	unchecked := map[int]api.Disk{}
	for i, d := range before {
		if d.State == "ready" && m.Disks[i].File != "" {
			unchecked[i] = d
		}
	}
	if len(before) == 0 && m.Disks[0].File == "" {
		if err := im.adapt(ctx, m, nil, false); err != nil {
			return err
		}
	}
	redefine := sync.OnceValue(func() error { return im.wishAgain(ctx, before) })
	for {
		i, image, err := m.Next()
		if errors.Is(err, io.EOF) {
			return redefine()
		}
		if err != nil {
			return fmt.Errorf("%s: %w", im.Path, err)
		}
		switch d, ready := unchecked[i]; {
		case ready:
			delete(unchecked, i)
			err = im.holds(ctx, d, image)
		case len(unchecked) > 0:
			err = fmt.Errorf("there is a VM %s already, with a disk that this import hasn't filled: %w", im.Name, ErrOtherVM)
		default:
			if err = redefine(); err == nil && i == 0 {
				err = im.adapt(ctx, m, image, len(before) > 0)
			}
			if err == nil {
				err = im.fit(ctx, im.Disks[i], DiskSize(uint64(m.Disks[i].Size)))
			}
			if err == nil {
				err = im.Put(ctx, im.Disks[i].Name, image, cmp.Or(m.Disks[i].Size, int64(im.Size)))
			}
		}
		if err != nil {
			return err
		}
	}
}

// wishAgain applies the user's changes on a later try, as they may differ from the first one's.
func (im Import) wishAgain(ctx context.Context, before []api.Disk) error {
	wished := maps.Clone(im.wished)
	if len(before) > 0 && before[0].State == "ready" && im.Fix && wished["cmdline"] != nil {
		delete(wished, "cmdline")
		im.Note("VM %s keeps the cmdline of the first try, which may have fixed it; duet vm set %[1]s shows it", im.Name)
	}
	if len(before) == 0 || len(wished) == 0 {
		return nil
	}
	return im.change(ctx, wished)
}

func olderPartner(err error) bool {
	refused := &api.Error{}
	return errors.As(err, &refused) && refused.Reason == api.ReasonOlderPartner
}

// fit grows a disk to its image's size. Some exports understate that, and an archive in a pipe shows
// the real one only after the VM is defined.
func (im Import) fit(ctx context.Context, k Disk, size uint64) error {
	if d, err := im.Host.Disk(ctx, im.Name, k.Name); err != nil || size <= max(k.SizeBytes, d.SizeBytes) {
		return err
	}
	text := settings.SizeText(size)
	if _, err := im.Host.GrowDisk(ctx, im.Name, k.Name, size); err != nil {
		return fmt.Errorf("disk %s can't grow to its image's %s, so delete the VM and import from an uncompressed file: %w", k.Name, text, err)
	}
	list, err := im.await(ctx, func(d api.Disk) bool { return d.Name == k.Name && d.Doing != "" })
	if !slices.ContainsFunc(list, func(d api.Disk) bool { return d.Name == k.Name && d.SizeBytes >= size }) {
		return cmp.Or(err, fmt.Errorf("disk %s didn't grow to its image's %s: the list of jobs says why", k.Name, text))
	}
	im.Note("disk %s has grown to %s, the size of its image", k.Name, text)
	return nil
}

// await returns the VM's disks once none of them is busy.
func (im Import) await(ctx context.Context, busy func(api.Disk) bool) ([]api.Disk, error) {
	for first := true; ; first = false {
		list, err := im.Host.DisksOf(ctx, im.Name)
		i := slices.IndexFunc(list, busy)
		if err = cmp.Or(err, ctx.Err()); err != nil || i < 0 {
			return list, err
		}
		if first {
			_, end := im.Watch(list[i].Name, list[i].Doing)
			defer end()
		}
		time.Sleep(time.Second / 2)
	}
}

func (im Import) change(ctx context.Context, patch any) error {
	ctx, cancel := context.WithTimeout(ctx, im.Host.Timeout)
	defer cancel()
	text, _ := json.Marshal(patch) // it came from JSON
	_, err := im.Host.Redefine(ctx, im.Name, text)
	return WithoutPlace(err)
}

// DisksOf returns a VM's disks, or none if there is no such VM.
func (h Host) DisksOf(ctx context.Context, vm string) ([]api.Disk, error) {
	ctx, cancel := context.WithTimeout(ctx, h.Timeout)
	defer cancel()
	list, err := h.Disks(ctx)
	return slices.DeleteFunc(list, func(d api.Disk) bool { return d.VM != vm }), err
}

// Disk returns the zero Disk if a VM has none of that name.
func (h Host) Disk(ctx context.Context, vm, disk string) (api.Disk, error) {
	list, err := h.DisksOf(ctx, vm)
	if i := slices.IndexFunc(list, func(d api.Disk) bool { return d.Name == disk }); i >= 0 {
		return list[i], nil
	}
	return api.Disk{}, err
}

var place = regexp.MustCompile(`invalid VM definition: (line \d+, column \d+: )?`)

// WithoutPlace takes the line and column out of a refusal: the user has written no JSON.
func WithoutPlace(err error) error {
	if refused := (*api.Error)(nil); errors.As(err, &refused) {
		plain := *refused
		plain.Line = place.ReplaceAllString(refused.Line, "")
		return &plain
	}
	return err
}
