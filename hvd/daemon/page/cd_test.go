package page_test

import (
	"context"
	"io"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/image/tier"
)

func (c *clinic) InsertCD(_ context.Context, vm string, image io.Reader, size int64) (api.Disk, error) {
	n, err := io.Copy(io.Discard, image)
	c.note("insert %d of %d bytes into %s", n, size, vm)
	return api.Disk{}, err
}

func (c *clinic) EjectCD(_ context.Context, vm string) error {
	c.note("eject the CD of %s", vm)
	return nil
}

func TestCDOfARunningVM(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	c.change(func(f *status.Facts) { f.VMs[0].Boot, f.VMs[0].CD, f.VMs[0].ChangesCD = "firmware", "cd", true })
	addr, cert, _ := serve(t, c)
	b := start(t, c, addr, cert)
	b.logIn()
	b.open("#/vms/patients")
	b.press("#views", "Insert CD")
	b.see("dialog", "even if it has locked its drive")
	iso := make([]byte, 1<<20)
	copy(iso[16*2048:], "\x01CD001")
	b.chooseFile("dialog [name=files]", iso)
	b.press("dialog", "Insert")
	b.see("dialog", "patients has the CD in its drive.")
	b.press("dialog", "Close")
	b.tells("insert 1048576 of 1048576 bytes into patients")
	b.press("#views", "Eject CD")
	b.press("dialog", "Eject")
	b.closed()
	b.tells("eject the CD of patients")
	b.clean()
}
