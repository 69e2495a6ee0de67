package stamp

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/duet-ft/duet/ftlink/arbiter"
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/persist"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/writecache"
)

const (
	// maxLacking is how many samples a Finding keeps, so that it fits into a line for the daemon.
	maxLacking  = 4
	pageSectors = writecache.PageSize / writecache.SectorSize
)

// Blocks is the volume, as far as stamps need it.
type Blocks interface {
	Read(ctx context.Context, lba uint64, p []byte) error
	Write(ctx context.Context, lba uint64, p []byte) error
	Sync(ctx context.Context) error
}

// Disk is a virtual disk.
type Disk interface {
	Sectors() uint64
	Read(ctx context.Context, sector uint64, p []byte) error
}

// Store is one VM's part of a volume.
type Store struct {
	Blocks               Blocks
	BlockSize            int
	Stamps, Era, Arbiter uint64 // the first block of each
	VM                   pair.UUID
	Disks                []Disk
	// InOrder sends one read at a time, as the simulator needs it.
	InOrder bool
}

// StoreOf returns the store of a share, whose disks are open.
func StoreOf(b Blocks, share volume.Share, disks []*volume.DiskIO) Store {
	id, _ := volume.ParseGUID(share.Definition.UUID) // without a VM there is no arbiter block to compare
	s := Store{Blocks: b, BlockSize: share.BlockSize, Stamps: share.Stamps, Era: share.Era, Arbiter: share.Arbiter, VM: pair.UUID(id)}
	for _, d := range disks {
		s.Disks = append(s.Disks, d)
	}
	return s
}

// Proof is what the volume is known to hold durably for one VM.
type Proof struct {
	// Era is the volume's when it was last seen to hold all of this.
	Era  uint64 `json:"era,omitempty"`
	Mark Mark   `json:"mark,omitzero"`
	// Epoch is one that the arbiter block has reached.
	Epoch uint64 `json:"epoch,omitempty"`
	// Samples are the guest's last durable writes. They cover the seconds since the last stamp.
	Samples []writecache.Sample `json:"samples,omitempty"`
	// Host and Seed name the replica that knows all writes since the samples. They count only while
	// the arbiter block gives the VM to it, or lets it take over. Without a Host they always count.
	Host pair.HostID `json:"host,omitempty"`
	Seed pair.Seed   `json:"seed,omitzero"`
}

// Finding is what a store holds.
type Finding struct {
	Era uint64
	// Newest is the first of the two stamps, and Durable the second. One that is damaged is blank.
	Newest, Durable Stamp
	Block           pair.Block // the zero value if it is damaged, or another VM's
	// Lacks is the part of the proof that the store doesn't hold, or nil.
	Lacks *Proof

	damaged bool // the first stamp is
}

// Reaches reports whether the stamps and the arbiter block have come as far as the proof. Only Check
// compares its samples.
func (f Finding) Reaches(p Proof) bool {
	return (f.damaged || f.Newest.follows(p.Mark)) && (f.Block.Epoch == 0 || f.Block.Epoch >= p.Epoch)
}

// Check compares the store with a proof. A damaged or unreadable block proves nothing, and is no
// reason to stop a VM. Check fails if it can't read the arbiter block, as when all reads fail.
func (s Store) Check(ctx context.Context, p Proof) (f Finding, err error) {
	reads := []func() error{
		func() (err error) { f.Era, _, err = ReadEra(ctx, s.Blocks, s.Era); return err },
		func() error { return s.readStamps(ctx, &f) },
		func() (err error) { f.Block, err = s.readBlock(ctx); return err },
	}
	pages := map[writecache.Place]*[]byte{}
	for _, x := range p.Samples {
		if at := pageOf(x); pages[at] == nil {
			page := new([]byte)
			pages[at] = page
			reads = append(reads, func() (err error) { *page, err = s.ReadPage(ctx, at); return err })
		}
	}
	if err := s.all(reads); err != nil {
		return f, err
	}
	lacks := Proof{Era: p.Era, Mark: p.Mark}
	if f.Block.Epoch != 0 && f.Block.Epoch < p.Epoch {
		lacks.Epoch = p.Epoch
	}
	for _, x := range p.Samples {
		page, at := *pages[pageOf(x)], int(x.Sector%pageSectors)*writecache.SectorSize
		if at < len(page) && len(lacks.Samples) < maxLacking && !x.Allows(page[at:][:writecache.SectorSize]) {
			lacks.Samples = append(lacks.Samples, x)
		}
	}
	if len(lacks.Samples) > 0 && p.Host != 0 {
		// The other host may have taken the VM over, and written, while the samples were read.
		b, err := s.readBlock(ctx)
		if err != nil {
			return f, err
		}
		if b.Owner != p.Host && (b.Kind != pair.Pair || b.Seed != p.Seed) {
			lacks.Samples = nil
		}
	}
	if len(lacks.Samples) > 0 || !f.Reaches(p) {
		f.Lacks = &lacks
	}
	return f, nil
}

func pageOf(x writecache.Sample) writecache.Place {
	return writecache.Place{Disk: x.Disk, Page: x.Sector / pageSectors}
}

func (s Store) all(reads []func() error) error {
	var all errgroup.Group
	for _, read := range reads {
		if !s.InOrder {
			all.Go(read)
		} else if err := read(); err != nil {
			return err
		}
	}
	return all.Wait()
}

// Unreadable reports whether the target has answered that it can't read the blocks.
func Unreadable(err error) bool {
	return errors.Is(err, iscsi.ErrMedium) || errors.Is(err, iscsi.ErrStorage)
}

// ReadPage returns a page of a disk, as far as the disk reaches. An unreadable one is empty.
func (s Store) ReadPage(ctx context.Context, at writecache.Place) ([]byte, error) {
	if at.Disk < 0 || at.Disk >= len(s.Disks) {
		return nil, nil
	}
	d := s.Disks[at.Disk]
	if at.Page >= (d.Sectors()+pageSectors-1)/pageSectors {
		return nil, nil
	}
	page := make([]byte, min(pageSectors, d.Sectors()-at.Page*pageSectors)*writecache.SectorSize)
	err := d.Read(ctx, at.Page*pageSectors, page)
	if Unreadable(err) {
		return nil, nil
	}
	return page, err
}

func (s Store) readStamps(ctx context.Context, f *Finding) error {
	b := make([]byte, 2*Size)
	err := s.Blocks.Read(ctx, s.Stamps, b)
	if Unreadable(err) {
		f.damaged = true
		return nil
	}
	var intact bool
	f.Newest, intact = decode(b[:Size], stampMagic)
	f.Durable, _ = decode(b[Size:], stampMagic)
	f.damaged = !intact
	return err
}

func (s Store) readBlock(ctx context.Context) (pair.Block, error) {
	x := make([]byte, s.BlockSize)
	if err := s.Blocks.Read(ctx, s.Arbiter, x); err != nil {
		return pair.Block{}, err
	}
	if b, damage := arbiter.Decode(x); damage == nil && b.VM == s.VM {
		return b, nil
	}
	return pair.Block{}, nil
}

// ReadEra returns the era whose block is at lba. A damaged one isn't intact, and is 0.
func ReadEra(ctx context.Context, b Blocks, lba uint64) (era uint64, intact bool, err error) {
	block := make([]byte, Size)
	if err := b.Read(ctx, lba, block); Unreadable(err) {
		return 0, false, nil
	} else if err != nil {
		return 0, false, err
	}
	s, intact := decode(block, eraMagic)
	return s.Number, intact, nil
}

// WriteEra begins an era, durably.
func WriteEra(ctx context.Context, b Blocks, lba, era uint64) error {
	return persist.Write(ctx, b, func() error { return b.Write(ctx, lba, Stamp{Number: era}.encode(eraMagic)) })
}

// placesOf returns one place for each page of the samples.
func placesOf(samples []writecache.Sample) (list []Place) {
	for _, x := range samples {
		list = append(list, Place{uint64(x.Disk), x.Sector / pageSectors * pageSectors})
	}
	return slices.Compact(list)
}
