package cd

import "slices"

// What the drive says of the disc, by the commands of MMC-5.

const (
	framesPerSecond = 75
	// largestCD is how many blocks a CD of 80 minutes has.
	largestCD = 80 * 60 * framesPerSecond
	// dataTrack are the fields ADR and CONTROL of a track with data.
	dataTrack = 0x14
	leadOut   = 0xaa
)

func (v *drive) isDVD() bool { return v.size() > largestCD }

// sized puts the length of the rest into the first two bytes, as most answers have it.
func sized(b []byte) []byte {
	be.PutUint16(b, uint16(len(b)-2))
	return b
}

func (v *drive) capacity(cdb) outcome {
	return outcome{data: be.AppendUint32(be.AppendUint32(nil, v.size()-1), BlockSize)}
}

// position is a block's address: its number, or minute, second and frame. Block 0 is at two seconds, and a large DVD ends at the highest time.
func position(block uint32, asTime bool) []byte {
	if !asTime {
		return be.AppendUint32(nil, block)
	}
	frames := min(uint64(block)+2*framesPerSecond, 256*60*framesPerSecond-1)
	return []byte{0, uint8(frames / framesPerSecond / 60), uint8(frames / framesPerSecond % 60), uint8(frames % framesPerSecond)}
}

// contents is READ TOC/PMA/ATIP.
func (v *drive) contents(c cdb) outcome {
	const tracks, sessions, raw = 0, 1, 2
	format, asTime, from := c[2]&0xf, c[1]&2 != 0, c[6]
	if format == 0 {
		format = c[9] >> 6 // where drives before MMC had it, and Linux's sr still has
	}
	b := []byte{0, 0, 1, 1}
	first := append([]byte{0, dataTrack, 1, 0}, position(0, asTime)...)
	end := append([]byte{0, dataTrack, leadOut, 0}, position(v.size(), asTime)...)
	switch {
	case format == tracks && from <= 1:
		b = slices.Concat(b, first, end)
	case format == tracks && from == leadOut:
		b = append(b, end...)
	case format == sessions:
		b = append(b, first...)
	case format == raw && from <= 1 && !v.isDVD():
		point := func(n uint8, at []byte) []byte { return append([]byte{1, dataTrack, 0, n, 0, 0, 0}, at...) }
		trackOne := []byte{0, 1, 0, 0} // is the first, and the last
		b = slices.Concat(b, point(0xa0, trackOne), point(0xa1, trackOne), point(0xa2, position(v.size(), true)), point(1, position(0, true)))
	default:
		return fail(senseBadField)
	}
	return give(sized(b), c.u16(7))
}

// discInformation is READ DISC INFORMATION: disc and session are complete, there is one of each and one track, and no room for more.
func (v *drive) discInformation(c cdb) outcome {
	if c[1]&7 != 0 {
		return fail(senseBadField)
	}
	b := []byte{2: 0x0e, 3: 1, 4: 1, 5: 1, 6: 1, 7: 0x20, 33: 0}
	be.PutUint64(b[16:], 1<<64-1)
	return give(sized(b), c.u16(7))
}

// trackInformation is READ TRACK INFORMATION. Linux takes the disc's size from it, if that is more than READ CAPACITY says.
func (v *drive) trackInformation(c cdb) outcome {
	const byBlock, byTrack, bySession = 0, 1, 2
	switch by, n := c[1]&3, c.u32(2); {
	case by == byBlock && !v.has(n, 1):
		return fail(senseBadBlock)
	case (by == byTrack || by == bySession) && n != 1, by > bySession:
		return fail(senseBadField)
	}
	b := []byte{2: 1, 3: 1, 5: dataTrack & 0xf, 6: 1, 35: 0} // track, session, kind of track, mode of data
	be.PutUint32(b[24:], v.size())
	return give(sized(b), c.u16(7))
}

// structure is READ DISC STRUCTURE: the DVD has one layer, and no copy protection.
func (v *drive) structure(c cdb) outcome {
	const copyright, firstSector = 1, 0x30000
	switch {
	case !v.isDVD():
		return fail(senseWrongDisc)
	case c[1]&0xf != 0 || c[6] != 0 || c[7] > copyright:
		return fail(senseBadField)
	case c[7] == copyright:
		return give(sized(make([]byte, 8)), c.u16(8))
	}
	b := make([]byte, 4+BlockSize) // format 0, the physical one
	b[4], b[5], b[6] = 1, 0x0f, 1  // DVD-ROM of version 1, 120 mm and any rate, embossed
	be.PutUint32(b[8:], firstSector)
	be.PutUint32(b[12:], uint32(min(firstSector+uint64(v.size())-1, 1<<24-1)))
	return give(sized(b), c.u16(8))
}
