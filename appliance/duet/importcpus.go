package main

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
)

// giveCPUs gives an imported VM the processors that it had, as far as the pair allows and unless
// the command line says otherwise.
func (p *plan) giveCPUs(h api.Host) {
	if _, told := p.wished["cpus"]; told || p.cpus <= 1 {
		return
	}
	most, why := max(1, h.MaxCPUs), cmp.Or(h.MaxCPUsWhy, "this host's release has no VMs with several")
	for _, field := range [][2]string{{"protection", api.ProtectionLockstep}, {"output", "received"}} {
		if wish, _ := p.wished[field[0]].(string); strings.EqualFold(strings.TrimSpace(wish), field[1]) {
			most, why = 1, fmt.Sprintf("%s=%s allows no more", field[0], field[1])
		}
	}
	if p.cpus > most {
		p.notes = append(p.notes, fmt.Sprintf("the VM had %d processors, and has %d here: %s", p.cpus, most, why))
	}
	if n := min(p.cpus, most); n > 1 {
		p.fields["cpus"] = n
		p.notes = append(p.notes, fmt.Sprintf("with %d processors the VM is protected by checkpoints; "+
			"a database with few clients is faster in lockstep: duet vm set %s cpus=1 protection=lockstep", n, p.name))
	}
}
