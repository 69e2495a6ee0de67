package cd

import "slices"

// What the drive says of itself.

const (
	typeCD = 5 // peripheral device type
	// Both are filled up with spaces to the length of their fields.
	vendor  = "DUET    "
	product = "CD-ROM          "
)

// inquiryData is the standard answer to INQUIRY (SPC-3 section 6.4.2): removable, SPC-3, takes several commands at once.
func inquiryData() []byte {
	return append([]byte{typeCD, 0x80, 5, 2, 31, 0, 0, 2}, vendor+product+"1.0 "...)
}

// inquiry also has the pages of vital product data of which udev makes the drive's name in /dev/disk/by-id.
func (v *drive) inquiry(c cdb) outcome {
	const supported, serial, identity = 0, 0x80, 0x83
	var page []byte
	switch vital := c[1]&1 != 0; {
	case !vital && c[2] == 0:
		return give(inquiryData(), c.u16(3))
	case !vital:
		return fail(senseBadField)
	case c[2] == supported:
		page = []byte{supported, serial, identity}
	case c[2] == serial && v.serial == "":
		page = []byte(" ") // SPC-3's way to say that there is none
	case c[2] == serial:
		page = []byte(v.serial)
	case c[2] == identity:
		name := vendor + product + v.serial
		page = append([]byte{2, 1, 0, uint8(len(name))}, name...) // ASCII, based on the vendor's name
	default:
		return fail(senseBadField)
	}
	return give(append([]byte{typeCD, c[2], 0, uint8(len(page))}, page...), c.u16(3))
}

func reportLUNs(c cdb) outcome {
	const wellKnownOnly, all = 1, 2
	switch {
	case c[2] > all:
		return fail(senseBadField)
	case c[2] == wellKnownOnly:
		return give(make([]byte, 8), int(c.u32(6)))
	}
	return give([]byte{3: 8, 15: 0}, int(c.u32(6)))
}

// modePages are those of error recovery and of capabilities. MMC-5 has dropped the latter, but Linux's sr learns from it what a drive can
// do: it reads CDs and DVDs, writes nothing, and has a tray that it can open and lock.
func (v *drive) modePages() [][]byte {
	const speed = 48 * 176 // in kB/s
	capabilities := []byte{0: 0x2a, 1: 20, 2: 0x08, 6: 0x29 | bit(v.Locked, 2), 21: 0}
	be.PutUint16(capabilities[8:], speed)
	be.PutUint16(capabilities[14:], speed)
	return [][]byte{{0: 0x01, 1: 10, 11: 0}, capabilities}
}

// modeSense is both kinds of MODE SENSE. MMC has no block descriptors.
func (v *drive) modeSense(c cdb) outcome {
	const changeable, saved, allPages = 1, 3, 0x3f
	which, code := c[2]>>6, c[2]&allPages
	if which == saved {
		return fail(senseNotSaved)
	}
	var pages []byte
	for _, p := range v.modePages() {
		if which == changeable {
			clear(p[2:])
		}
		if code == p[0] || code == allPages {
			pages = append(pages, p...)
		}
	}
	switch {
	case pages == nil || c[3] != 0 && c[3] != 0xff: // there are no subpages
		return fail(senseBadField)
	case c[0] == opModeSense6:
		return give(append([]byte{uint8(3 + len(pages)), 0, 0, 0}, pages...), int(c[4]))
	}
	return give(append([]byte{1: uint8(6 + len(pages)), 7: 0}, pages...), c.u16(7))
}

const (
	profileCD  = 0x08
	profileDVD = 0x10
)

// profile is the kind of disc that is in the drive; 0: none.
func (v *drive) profile() uint8 {
	present := v.absent() == sense{}
	return bit(present && !v.isDVD(), profileCD) | bit(present && v.isDVD(), profileDVD)
}

// features are the descriptors of GET CONFIGURATION, in order of their codes. The third byte has the version, then whether the feature is
// always current, then whether it is now.
func (v *drive) features() [][]byte {
	const always = 3
	cd, dvd := bit(v.profile() == profileCD, 1), bit(v.profile() == profileDVD, 1)
	return [][]byte{
		{0, 0x00, always, 8, 0, profileDVD, dvd, 0, 0, profileCD, cd, 0},
		{0, 0x01, always, 4, 0, 0, 0, max(1, bit(v.onSATA, 7))},                  // core: the interface is SCSI, or Serial ATAPI
		{0, 0x02, always, 4, 0, 0, 0, 0},                                         // morphing: events are polled
		{0, 0x03, always, 4, 0x29, 0, 0, 0},                                      // removable: tray, eject, lock
		{0, 0x10, cd | dvd, 8, 0, 0, BlockSize >> 8, 0, 0, max(1, dvd*16), 1, 0}, // random readable: blocks, and how many make a unit
		{0, 0x1e, 1<<2 | cd, 4, 0, 0, 0, 0},                                      // reads CDs
		{0, 0x1f, dvd, 0},                                                        // reads DVDs
	}
}

// configuration is GET CONFIGURATION: all features from one on, the current ones of these, or just that one.
func (v *drive) configuration(c cdb) outcome {
	const current, one = 1, 2
	which, from := c[1]&3, c.u16(2)
	if which > one {
		return fail(senseBadField)
	}
	features := slices.DeleteFunc(v.features(), func(f []byte) bool {
		code := int(be.Uint16(f))
		return code < from || which == one && code != from || which == current && f[2]&1 == 0
	})
	b := append([]byte{7: v.profile()}, slices.Concat(features...)...)
	be.PutUint32(b, uint32(len(b)-4))
	return give(b, c.u16(7))
}
