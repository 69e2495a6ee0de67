package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/backup/stream"
)

// A qcow2 file names its backing file for good, even when all of that is overwritten. So a removed
// backup that is still in a chain leaves a link: an empty qcow2 file for each disk, which leads on
// to the next older backup. Duet doesn't read links, but qemu-img needs them.

// writeLinks gives an origin's chains the links that they lack.
func (c catalog) writeLinks(ctx context.Context, dest Destination, origin string) error {
	needed, borrowed, byID := c.needed(nil), c.borrowed(), c.byID()
	for id, child := range c.linked(nil) {
		s := cmp.Or(byID[id], &stored{id: id, folder: child.VM})
		if s.hasManifest || needed[id] || borrowed[id] != nil || child.Origin != origin || s.files.has(linkName) {
			continue
		}
		if err := s.writeLink(ctx, dest, child); err != nil {
			return fmt.Errorf("what qemu-img needs in the place of backup %s can't be written: %w", id, err)
		}
	}
	return nil
}

// writeLink replaces what is left in the folder. child is a backup that builds on it.
func (s *stored) writeLink(ctx context.Context, dest Destination, child *Manifest) error {
	if err := removeFiles(ctx, dest, s.dir(), s.files, nil, nil); err != nil {
		return err
	}
	var names []string
	for _, d := range child.Disks {
		names = append(names, d.Name+imageSuffix, d.Name+indexSuffix)
	}
	if err := dest.Put(ctx, s.dir()+"/"+inventoryName, []byte(strings.Join(names, "\n")+"\n")); err != nil {
		return err
	}
	for i, d := range child.Disks {
		backing := ""
		if at := slices.Index(child.Chain, s.id); at > 0 {
			backing = backingName(child.Chain[at-1], d)
		}
		if err := dest.Put(ctx, s.dir()+"/"+names[2*i], emptyImage(d, backing)); err != nil {
			return err
		}
		// The manual's script finds the qcow2 files by their indexes.
		if err := dest.Put(ctx, s.dir()+"/"+names[2*i+1], nil); err != nil {
			return err
		}
	}
	return dest.Put(ctx, s.dir()+"/"+linkName, nil)
}

func emptyImage(d stream.Disk, backing string) []byte {
	var body []byte
	q := newImage(d.Size, func(data []byte, _ uint32, _ bool) { body = append(body, data...) })
	head := q.finish(backing)
	return append(head, body...)
}
