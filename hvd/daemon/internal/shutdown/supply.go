package shutdown

import (
	"slices"
	"strings"
)

// Supply is where a host's power comes from. The values cross the link between the hosts.
type Supply string

// The supplies.
const (
	Unknown Supply = "" // no UPS, or one that can't be read: it decides nothing
	Mains   Supply = "mains"
	Battery Supply = "battery"
	Low     Supply = "low" // the power is about to end
)

// SupplyOf reads NUT's ups.status as upsmon does. FSD says that the UPS is going to cut the power,
// even if mains is back. A low battery matters only while it is in use, and not in a calibration.
func SupplyOf(status string) Supply {
	has := func(flag string) bool { return slices.Contains(strings.Fields(strings.ToUpper(status)), flag) }
	switch {
	case has("FSD"):
		return Low
	case has("CAL"):
		return Mains
	case has("OB") && has("LB"):
		return Low
	case has("OB"):
		return Battery
	case has("OL"):
		return Mains
	}
	return Unknown
}

func (s Supply) onBattery() bool { return s == Battery || s == Low }

// UPS is a host's reading of its UPS.
type UPS struct {
	ID     string `json:"id,omitempty"` // equal on hosts that share one; empty: none is set
	Supply Supply `json:"supply,omitempty"`
}

// supplies returns this host's and its partner's. Hosts that share a UPS poll it at different
// times, and one may not reach it: they have one supply all the same.
func supplies(own UPS, partner *Report) (here, there Supply) {
	switch {
	case partner == nil:
		return own.Supply, Unknown
	case own.ID == "" || own.ID != partner.UPS.ID:
		return own.Supply, partner.UPS.Supply
	case own.Supply == Unknown:
		return partner.UPS.Supply, partner.UPS.Supply
	}
	return own.Supply, own.Supply
}
