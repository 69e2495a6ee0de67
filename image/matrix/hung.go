package matrix

import (
	"fmt"
	"regexp"

	"github.com/duet-ft/duet/image/lab/transcript"
	"github.com/duet-ft/duet/image/pairlab"
)

// console is what a machine prints, from a place on.
type console struct {
	log  *transcript.Log
	from transcript.Mark
}

func (r *rig) console(host string) *transcript.Log { return r.Host(host).Console() }

// hangs is what a host's watchdog says before it restarts the host (appliance/init/watchdog).
var hangs = regexp.MustCompile(`\w+ hangs: it has said nothing for .*`)

// since returns the first line of a watchdog's complaint that came later than c: also by a machine that was switched on since.
func (c console) since(now *transcript.Log) string {
	from := c.from
	if now != c.log {
		from = 0
	}
	for _, line := range now.Lines(from) {
		if s := hangs.FindString(line); s != "" {
			return s
		}
	}
	return ""
}

// hung tells of a program that hung since the cell began. The host's restart ends that, and the other host takes over: the rest may look as
// the cell has it.
func (c *course) hung() error {
	for _, host := range pairlab.Names {
		if s := c.consoles[host].since(c.rig.console(host)); s != "" {
			return fmt.Errorf("host %s: %s", host, s)
		}
	}
	return nil
}
