package boottest

import (
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/pairlab"
)

// over waits until the pair is protected and its log goes over a path.
func (p *trial) over(t *testing.T, path string) {
	t.Helper()
	p.until(t, "a VM that is protected over the "+path+" path", func() (bool, string) {
		vm, err := p.look(p.primary)
		return err == nil && vm.Protected && vm.Path == path, "the log goes over the path " + vm.Path + ": " + pairlab.Describe(vm, err)
	})
}

// pullInLockstep cuts the direct link of a protected pair, and puts it back: the VM stays protected, over the management
// network meanwhile. That no role changes is for the matrix to check, which runs a cell again where a host stood still.
func (p *trial) pullInLockstep(t *testing.T) {
	primary := p.protected(t)
	p.pair.Cable.Cut(true)
	p.over(t, api.PathManagement)
	p.answered(t)
	p.alive(t)
	host, err := p.pair.API(primary).Host(p.ctx)
	if err != nil || host.Session != "ok" {
		t.Errorf("the hosts' own session without the cable: %q, %v", host.Session, err)
	}
	p.pair.Cable.Cut(false)
	p.over(t, api.PathDirect)
	p.answered(t)
	p.intact(t)
}
