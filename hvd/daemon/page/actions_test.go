package page_test

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/image/tier"
)

func (c *clinic) Reboot(_ context.Context, vm string) (api.Job, error) {
	c.note("reboot %s", vm)
	return api.Job{ID: "r", Kind: "reboot", VM: vm, Host: "anna", State: api.JobRunning, Started: time.Now()}, nil
}

func (c *clinic) Rename(_ context.Context, vm string, to api.Rename) (api.VM, error) {
	if to.Name == "patients" {
		return api.VM{}, api.Errorf(http.StatusConflict, "there is a VM patients already")
	}
	c.note("rename %s to %s", vm, to.Name)
	c.change(func(f *status.Facts) { f.VMs[2].Name = to.Name })
	return api.VM{Name: to.Name}, nil
}

func TestRebootFailoverRename(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	addr, cert, _ := serve(t, c)
	b := start(t, c, addr, cert)
	b.logIn()
	const buttons = "document.querySelector('#vm-actions').innerText"
	for _, vm := range []struct{ name, secondary, told string }{
		{"patients", "bert", "POST patients/test-failover"}, {"x-ray", "anna", "have bert test-failover x-ray"},
	} {
		b.open("#/vms/" + vm.name)
		b.see("#heading", vm.name)
		b.press("#views", "Test failover")
		b.see("dialog", "host "+vm.secondary+" takes over")
		b.picture("test-failover")
		b.press("dialog", "Test failover")
		b.closed()
		b.tells(vm.told)
	}
	b.press("#views", "Reboot")
	b.press("dialog", "Reboot")
	b.closed()
	b.tells("reboot x-ray")
	b.see("#jobs", "Reboot of x-ray")
	b.holds("a running VM keeps its name", "!/Rename/.test("+buttons+")")

	b.open("#/vms/training")
	b.press("#views", "Rename")
	b.holds("nothing that needs a guest", "!/Reboot|failover/.test("+buttons+")")
	b.write("dialog [name=name]", "patients")
	b.press("dialog", "Rename")
	b.see("dialog .error", "there is a VM patients already")
	b.write("dialog [name=name]", "school")
	b.press("dialog", "Rename")
	b.closed()
	b.see("#heading", "school")
	b.tells("rename training to school")
	b.clean()
}

func TestCreateWithISO(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	addr, cert, _ := serve(t, c)
	b := start(t, c, addr, cert)
	b.logIn()
	b.open("#/vms")
	b.press("#views", "Create VM")
	b.write("dialog [name=name]", "lab")
	b.choose("dialog [name=files]", 2<<20)
	b.press("dialog", "Create")
	b.see("dialog .error", "no image of a CD or DVD")
	b.tells("")
	iso := make([]byte, 3<<20)
	copy(iso[16*2048:], "\x01CD001")
	b.chooseFile("dialog [name=files]", iso)
	b.holds("direct boot can't be chosen", `document.querySelector('dialog [name=boot] [value=""]').disabled`)
	b.picture("create-iso")
	b.press("dialog", "Create")
	b.see("dialog", "lab is created, with the CD in its drive.")
	b.tells(`create {"name":"lab","disks":[{"name":"root","size_bytes":21474836480}],"memory_mib":2048,"boot":"firmware"}, ` +
		`add disk cd of 3145728 bytes to lab, change lab by {"cd":"cd"}, image of 3145728 bytes for disk cd of lab, <nil>`)
	b.press("dialog", "Close")

	c.change(func(*status.Facts) { c.refusal = "the volume is gone" })
	b.open("#/vms")
	b.press("#views", "Create VM")
	b.chooseFile("dialog [name=files]", iso)
	b.press("dialog", "Create")
	b.see("dialog", "lab is created, but inserting the CD failed")
	b.see("dialog", "volume is gone")
	b.clean()
}
