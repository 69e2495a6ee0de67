package hostcfg

import (
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"strings"
)

// Mirror says that the hosts keep a volume on their own disks. Each host finds its disk by the ID.
type Mirror struct {
	// ID is the volume's, 32 hex digits.
	ID string `json:"id" example:"\"8f14e45fceea167a5a36dedd4bea2543\""`
	// Witness casts the third vote; nil means that the host with the first name holds it.
	Witness *Witness `json:"witness,omitempty"`
}

// Witness is either a LUN, or a computer that runs duet witness.
type Witness struct {
	// LUN is a small logical unit that serves no other purpose.
	LUN *Volume `json:"lun,omitempty"`
	// Address is the "address:port" of duet witness.
	Address string `json:"address,omitempty" example:"\"192.0.2.7:7444\""`
	// Code is what duet witness prints. It pins that program's key and authenticates the hosts.
	Code string `json:"code,omitempty" settings:"secret"`
}

const (
	// MirrorPortal is the Volume.Portal of the mirror.
	MirrorPortal = "mirror"
	// witnessPort is that of a Witness.Address that names none.
	witnessPort = 7444
)

// IsMirror reports whether v, which may be nil, is the mirror and not an external target.
func (v *Volume) IsMirror() bool { return v != nil && v.Portal == MirrorPortal }

// MirrorVolume returns how to log in to the mirror, or nil if there is none.
func (c *Config) MirrorVolume() *Volume {
	if c.Mirror == nil {
		return nil
	}
	return &Volume{Portal: MirrorPortal, Target: "iqn.2026-01.org.duet-ft.mirror:" + c.Mirror.ID}
}

// checkVolume checks "volume" and "mirror". Of a volume on the mirror only the portal counts, so
// that a merge patch needn't remove the fields of the target before.
func (c *Config) checkVolume() error {
	if err := c.Mirror.check(); err != nil {
		return err
	}
	switch {
	case c.Volume == nil:
		return nil
	case c.Volume.IsMirror() && c.Mirror == nil:
		return errors.New(`volume.portal is "mirror", and there is no mirror: duet volume mirror creates one`)
	case c.Volume.IsMirror():
		c.Volume = c.MirrorVolume()
		return nil
	}
	return c.Volume.check()
}

func (m *Mirror) check() error {
	if m == nil {
		return nil
	}
	m.ID = strings.ToLower(strings.TrimSpace(m.ID))
	if id, err := hex.DecodeString(m.ID); err != nil || len(id) != 16 || strings.Trim(m.ID, "0") == "" {
		return errors.New("mirror.id must be the 32 hex digits that the other host's settings have")
	}
	if dropEmpty(&m.Witness); m.Witness == nil {
		return nil
	}
	return m.Witness.check()
}

func (w *Witness) check() error {
	w.Address, w.Code = strings.TrimSpace(w.Address), strings.TrimSpace(w.Code)
	if (w.LUN != nil) == (w.Address != "") || (w.Address == "") != (w.Code == "") {
		return errors.New("mirror.witness must have either lun, or the address and the code that duet witness prints")
	}
	if v := w.LUN; v != nil {
		v.Portal, v.Portal2, v.Target = strings.TrimSpace(v.Portal), strings.TrimSpace(v.Portal2), strings.TrimSpace(v.Target)
		if err := v.check(); err != nil {
			return errors.New(volumeField.ReplaceAllString(err.Error(), "${1}mirror.witness.lun."))
		}
		return nil
	}
	if a, err := netip.ParseAddr(strings.Trim(w.Address, "[]")); err == nil {
		w.Address = netip.AddrPortFrom(a, witnessPort).String()
	}
	if at, err := netip.ParseAddrPort(w.Address); err != nil || at.Port() == 0 {
		return fmt.Errorf("mirror.witness.address %.80q is not an IP address with an optional port, such as 192.0.2.7:%d; "+
			"a failover must not depend on a name server", w.Address, witnessPort)
	}
	return checkText("mirror.witness.code", w.Code)
}

var volumeField = regexp.MustCompile(`(^| )volume\.`)

// Addresses returns the "address:port" of each way to the witness of m, which may be nil.
func (m *Mirror) Addresses() []string {
	switch {
	case m == nil || m.Witness == nil:
		return nil
	case m.Witness.LUN != nil:
		return strings.Fields(m.Witness.LUN.Portal + " " + m.Witness.LUN.Portal2)
	}
	return []string{m.Witness.Address}
}
