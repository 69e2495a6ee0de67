package status

import (
	"fmt"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
)

// power adds to a status which hosts shut down or are off, and which UPS needs attention.
func (f Facts) power(s *api.Status) {
	h := f.Host
	hosts := []api.Partner{{Name: h.Name, ShuttingDown: h.ShuttingDown, UPS: h.UPS, UPSReason: h.UPSReason, UnfitReason: h.UnfitReason}}
	if f.Partner != nil {
		hosts = append(hosts, *f.Partner)
	}
	var first, last []string
	for _, h := range hosts {
		switch {
		case h.ShuttingDown != "":
			first = append(first, because(fmt.Sprintf("Host %s is shutting down", h.Name), h.ShuttingDown))
		case h.PoweredOff != "":
			last = append(last, fmt.Sprintf("Host %s was shut down because %s, and stays off until it is switched on", h.Name, h.PoweredOff))
		}
		if line := "UPS " + h.UPS; h.UPSReason != "" && !slices.ContainsFunc(last, func(l string) bool { return strings.HasSuffix(l, line) }) {
			last = append(last, fmt.Sprintf("Host %s: %s", h.Name, line))
		}
	}
	if len(first) == 2 {
		first = []string{because("Both hosts are shutting down", h.ShuttingDown)}
	}
	switch {
	case len(first)+len(last) == 0:
		return
	// The shutdown replaces warnings that are only its consequences.
	case s.Grade == api.Fine || len(first) > 0 && s.Grade != api.Broken:
		if len(first) > 0 {
			s.More = ""
		}
		all := slices.Concat(first, last)
		s.Grade, s.Sentence, s.Since, first, last = api.Missing, all[0], nil, nil, all[1:]
	}
	s.More = strings.Join(slices.DeleteFunc(slices.Concat(first, last, []string{s.More}), func(l string) bool { return l == "" }), ". ")
}
