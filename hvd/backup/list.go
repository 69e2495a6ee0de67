package backup

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// Backup is a complete backup: it has all its files, and so have those that it reads from.
type Backup struct {
	*Manifest
	// Damage is what Verify or a restore has found in it, or in one that it reads from.
	// In the Unusable ones of a Listing, it is why.
	Damage string
	// Checked is the day on which Verify last found it intact. It is zero until Verify has read it
	// and all that it reads from.
	Checked time.Time
	// Name is the VM's name at its newest backup, by which this one is found.
	Name string
	// ParentOnly means that it has expired, and stays because later backups read from it.
	ParentOnly bool
	// Order is its position among all of a Listing's backups of that name, counted from 1.
	Order int
}

// API converts it.
func (b Backup) API() api.VMBackup {
	out := b.Manifest.API()
	out.VM, out.ParentOnly, out.Order = cmp.Or(b.Name, out.VM), b.ParentOnly, b.Order
	if out.VM != b.VM {
		out.Folder = b.VM
	}
	if out.Damaged, out.Problem = b.Damage != "", b.Damage; !out.Damaged {
		out.Verified = b.Checked
	}
	return out
}

// Listing is what a destination has: by VM, oldest first.
type Listing struct {
	Backups []Backup
	// Unusable are unreadable, or lack a file or a backup that they read from. Without a usable
	// manifest, only what the files' names say is filled in. An unreadable VM's folder has no ID.
	Unusable []Backup
	// Parents have expired, and stay because later backups read from them. Pruning has removed what
	// only they needed, so they can't be restored themselves.
	Parents []Backup
}

// List returns the complete backups of one VM, or of all for "": by VM, oldest first.
func List(ctx context.Context, dest Destination, vm string) ([]Backup, error) {
	all, err := ListAll(ctx, dest, vm)
	return all.Backups, err
}

// ListAll is List with the backups that can't be restored.
func ListAll(ctx context.Context, dest Destination, vm string) (all Listing, err error) {
	meant, refused, err := lookUpAll(ctx, dest, vm, "")
	if err != nil {
		return all, err
	}
	counts := map[string]int{}
	for _, part := range meant {
		slices.SortStableFunc(part.backups, func(a, b *stored) int { return cmp.Compare(a.place, b.place) })
		for _, s := range part.backups {
			counts[s.name]++
			b := s.backup()
			b.Order = counts[s.name]
			switch {
			case s.complete:
				all.Backups = append(all.Backups, b)
			case s.partial:
				all.Parents = append(all.Parents, b)
			default:
				all.Unusable = append(all.Unusable, b)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(refused)) {
		if errors.Is(refused[name], ErrRefused) && len(all.Backups) == 0 {
			return Listing{}, refused[name]
		}
		all.Unusable = append(all.Unusable, Backup{Manifest: &Manifest{VM: name}, Name: name, Damage: "the folder can't be read"})
	}
	for _, list := range [][]Backup{all.Backups, all.Unusable, all.Parents} {
		slices.SortStableFunc(list, func(a, b Backup) int { return cmp.Compare(a.Name, b.Name) })
	}
	return all, nil
}

func (s *stored) backup() Backup {
	begun, _ := time.Parse(idTime, s.id[:len(idTime)]) // else it is unknown
	m := cmp.Or(s.m, &Manifest{ID: s.id, VM: s.folder, Time: begun, Encrypted: s.files.has(keyName + ageSuffix)})
	b := Backup{Manifest: m, Damage: s.damage, Name: s.name, ParentOnly: s.expired}
	if s.verified {
		b.Checked = s.checked
	}
	return b
}
