package vmdk

import (
	"bufio"
	"bytes"
	"cmp"
	"io"

	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// IsStream says by a file's first sector whether [NewStream] can read it: it is compressed, and made to be read in order.
func IsStream(head []byte) bool {
	if len(head) < sector {
		return false
	}
	h, err := parseHeader(head)
	return err == nil && h.directory == atEnd && h.flags&compressed != 0
}

// Stream reads the disk of a streamOptimized VMDK in order, with zeros where it has no grain. It implements io.Reader.
type Stream struct {
	// SectorSize is as in [pieces.Disk].
	SectorSize int64

	h        header
	in       *bufio.Reader
	read     int64  // bytes of the file that were read
	done     int64  // bytes of the disk that were returned
	at       int64  // where on the disk the grain is that was read last, or the disk's end if there are no more
	grain    []byte // that grain
	inflater pieces.Inflater
	err      error // of the last read
}

// NewStream begins to read a file. Errors are [pieces.ErrDamaged], or say what to do.
func NewStream(in io.Reader) (*Stream, error) {
	s := &Stream{in: bufio.NewReaderSize(in, 1<<20)}
	b := make([]byte, sector)
	err := s.fill(b)
	if err == nil {
		s.h, err = parseHeader(b)
	}
	if err != nil {
		return nil, err
	}
	if at, n := s.h.textAt, s.h.textSize; n > 0 && at >= sector && at+n <= s.h.overhead {
		b := make([]byte, n)
		if err = s.skip(at - s.read); err == nil {
			err = s.fill(b)
		}
		if err == nil {
			var t text
			t, err = ownText(b)
			_, err = t.finish(nil, err)
			s.SectorSize = t.sectorSize
		}
		if err != nil {
			return nil, err
		}
	}
	s.grain = make([]byte, s.h.grain)
	if err := s.skip(s.h.overhead - s.read); err != nil {
		return nil, err
	}
	return s, s.next()
}

// Size is the disk's size in bytes.
func (s *Stream) Size() int64 { return s.h.sectors * sector }

// Read implements io.Reader.
func (s *Stream) Read(p []byte) (n int, _ error) {
	if s.err == nil {
		n, s.err = s.readDisk(p)
	}
	return n, s.err
}

func (s *Stream) readDisk(p []byte) (int, error) {
	if s.done >= s.Size() {
		return 0, io.EOF
	}
	if s.done >= s.at+s.h.grain {
		if err := s.next(); err != nil {
			return 0, err
		}
	}
	p = p[:min(int64(len(p)), s.Size()-s.done)]
	if s.done < s.at {
		p = p[:min(int64(len(p)), s.at-s.done)]
		clear(p)
	} else {
		p = p[:copy(p, s.grain[s.done-s.at:])]
	}
	s.done += int64(len(p))
	if s.done == s.Size() && s.at < s.Size() { // the last bytes wait for the footer
		if err := s.next(); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

func (s *Stream) fill(b []byte) error {
	n, err := io.ReadFull(s.in, b)
	s.read += int64(n)
	if err != nil {
		return pieces.Damaged("it ends after %d bytes: %v", s.read, err)
	}
	return nil
}

func (s *Stream) skip(n int64) error {
	if n < 0 {
		return pieces.Damaged("its parts overlap")
	}
	n, err := io.CopyN(io.Discard, s.in, n)
	s.read += n
	if err != nil {
		return pieces.Damaged("it ends after %d bytes: %v", s.read, err)
	}
	return nil
}

// Types of what stands between grains.
const (
	grainTable     = 1
	grainDirectory = 2
	footer         = 3
)

// next reads up to the next grain. Each grain, table and header begins on a sector, with a marker.
func (s *Stream) next() error {
	for {
		var m [markerSize + 4]byte
		if err := s.fill(m[:]); err != nil {
			return err
		}
		value, n := u64(m[:]), u32(m[8:])
		if n > 0 {
			if value >= uint64(s.h.sectors) || int64(value)*sector < s.done {
				return pieces.Damaged("the grain of sector %d comes after byte %d of the disk", value, s.done)
			}
			return s.unpack(int64(value)*sector, n, m[markerSize:])
		}
		switch u32(m[markerSize:]) {
		case grainTable:
			value = cmp.Or(value, uint64(s.h.entries*4+sector-1)/sector)
		case grainDirectory:
			span := s.h.grain * s.h.entries
			value = cmp.Or(value, uint64((s.Size()+span-1)/span*4+sector-1)/sector)
		case footer:
			return s.end(sector - len(m))
		default: // the end-of-stream marker, too: it is all zeros, like a hole in a download
			return pieces.Damaged("its grains end at byte %d, without a footer", s.read-int64(len(m)))
		}
		if value > pieces.MaxSize/sector {
			return pieces.Damaged("%d sectors between grains", value)
		}
		if err := s.skip(sector - int64(len(m)) + int64(value)*sector); err != nil {
			return err
		}
	}
}

// end reads the footer, which repeats the header, behind the rest of its marker.
func (s *Stream) end(rest int) error {
	b := make([]byte, rest+sector)
	if err := s.fill(b); err != nil {
		return err
	}
	s.at = s.Size()
	_, err := parseHeader(b[rest:])
	return err
}

// unpack reads the grain of n compressed bytes for a place of the disk. Its first bytes were read with the marker.
func (s *Stream) unpack(at, n int64, first []byte) error {
	first = first[:min(n, int64(len(first)))]
	rest := &io.LimitedReader{R: s.in, N: n - int64(len(first))}
	left := rest.N
	if err := s.inflater.Zlib(io.MultiReader(bytes.NewReader(first), rest), s.grain); err != nil {
		return err
	}
	s.read += left - rest.N
	s.at = at
	used := markerSize + n
	return s.skip(rest.N + (sector-used%sector)%sector)
}
