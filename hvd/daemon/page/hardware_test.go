package page_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
	"github.com/duet-ft/duet/hvd/nocloud"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/tier"
)

func (c *clinic) Definition(_ context.Context, name string) (json.RawMessage, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	v := c.facts.VMs[slices.IndexFunc(c.facts.VMs, func(v api.VM) bool { return v.Name == name })]
	def := volume.Definition{Name: name, MemoryMiB: v.MemoryMiB, MAC: v.MAC, Cmdline: v.Cmdline, Boot: v.Boot, CD: v.CD, CPUs: v.CPUs}
	if v.NICs != nil {
		for _, n := range (*v.NICs)[1:] {
			def.MoreNICs = append(def.MoreNICs, volume.NICDef{MAC: n.MAC, VLAN: n.VLAN, MTU: n.MTU})
		}
	}
	if v.CloudInit {
		def.CloudInit = &nocloud.Config{UserData: "#cloud-config\r\n# </textarea>\r\n"}
	}
	return json.Marshal(def)
}

func (c *clinic) ImportAsIs(ctx context.Context, vm, disk string, file io.Reader, size int64, _ int) (api.Disk, error) {
	return c.ImportDisk(ctx, vm, disk, file, size, 0)
}

func (c *clinic) DeleteDisk(_ context.Context, vm, disk string) error {
	c.note("delete disk %s of %s", disk, vm)
	return nil
}

func (c *clinic) Delete(_ context.Context, vm string) error {
	c.mu.Lock()
	busy := c.data.Doing != ""
	c.mu.Unlock()
	if busy {
		return api.Errorf(http.StatusConflict, "an image is being copied onto its disk")
	}
	c.note("delete %s", vm)
	return nil
}

// closed waits until no dialog is open.
func (b *browser) closed() {
	b.t.Helper()
	b.run("the dialog is gone", chromedp.WaitNotPresent(chromedp.CSS("dialog")))
}

// TestHardware makes a VM with firmware, two vCPUs, two cards and cloud-init, and changes those of another one.
func TestHardware(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	c.change(func(f *status.Facts) {
		f.VMs[2].Boot, f.VMs[2].CloudInit, f.VMs[2].NICs = "firmware", true, &[]api.NIC{{MAC: f.VMs[2].MAC}, {MAC: "02:00:00:00:00:02", VLAN: 30}}
		f.VMs[2].CPUs, f.VMs[2].Protection, f.VMs[2].DiskBus = 4, api.ProtectionCheckpoints, "sata"
	})
	addr, cert, _ := serve(t, c)
	b := start(t, c, addr, cert)
	b.logIn()
	b.press("#page", "Create VM")
	b.write("dialog [name=name]", "lab")
	b.run("choose firmware", chromedp.SendKeys(chromedp.CSS("dialog [name=boot]"), "f"))
	b.press("dialog", "Advanced")
	b.run("choose SATA", chromedp.SendKeys(chromedp.CSS("dialog [name=disk_bus]"), "s"))
	b.write("dialog [name=cpus]", "2")
	b.holds("several vCPUs mean checkpoints", `document.querySelector("dialog [name=protection]:disabled")?.value === "checkpoints"`)
	b.holds("limits are the table's", fmt.Sprintf(`document.querySelector("dialog [name=cpus]").max === "%d"`, volume.MaxCPUs))
	b.write("dialog [name=rtc]", "Europe/Berlin")
	b.press("dialog", "Network card")
	b.press("dialog", "Add a network card")
	b.write("dialog .nic:last-child [name=mtu]", "9000")
	b.press("dialog", "cloud-init")
	b.tick()
	b.write("dialog [name=ssh_keys]", "# mine\r\r ssh-a A\r")
	b.picture("hardware")
	b.press("dialog", "Create")
	b.press("dialog", "Close")
	b.tells(`create {"name":"lab","disks":[{"name":"root","size_bytes":21474836480}],"memory_mib":2048,"cpus":2,"disk_bus":"sata","boot":"firmware","rtc":"Europe/Berlin",` +
		`"more_nics":[{"mtu":9000}],"cloud_init":{"ssh_keys":["ssh-a A"]}}`)

	b.open("#/vms/training")
	b.see("#vm", "MAC 02:00:00:00:00:02, VLAN 30")
	b.see("#vm", "root=/dev/vda2 (no effect with firmware)")
	b.see("#vm", "4 vCPUs")
	b.see("#vm", "SATA")
	b.see("#vm", "Checkpoints: no recordings")
	b.press("#views", "Edit settings")
	b.press("dialog", "Remove card 1")
	b.press("dialog", "Save")
	b.closed()
	b.tells(`change training by {"mac":"02:00:00:00:00:02","vlan":30,"more_nics":null}`) // and not the user data, whose line ends a browser changes
	b.press("#views", "Edit settings")
	b.press("dialog", "cloud-init")
	b.tick()
	b.press("dialog", "Save")
	b.closed()
	b.tells(`change training by {"cloud_init":null}`)
	b.press("#views", "Edit settings")
	b.write("dialog [name=cpus]", "1")
	b.run("choose checkpoints", chromedp.SendKeys(chromedp.CSS("dialog [name=protection]"), "C"))
	b.press("dialog", "Save")
	b.closed()
	b.tells(`change training by {"cpus":1,"protection":"checkpoints"}`)
	b.clean()
}

// TestCD refuses a file, puts a CD in, and takes one out.
func TestCD(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	c.change(func(f *status.Facts) { f.VMs[2].Boot = "firmware" })
	addr, cert, _ := serve(t, c)
	b := start(t, c, addr, cert)
	b.logIn()
	b.open("#/vms/training")
	b.press("#views", "Insert CD")
	b.choose("dialog [name=files]", 2<<20)
	b.press("dialog", "Insert")
	b.see("dialog .error", "no image of a CD or DVD")
	b.tells("")
	iso := make([]byte, 3<<20+2048)
	copy(iso[16*2048:], "\x01CD001")
	b.chooseFile("dialog [name=files]", iso)
	b.press("dialog", "Insert")
	b.see("dialog", "training has the CD in its drive.")
	b.press("dialog", "Close")
	b.tells(`add disk cd of 3149824 bytes to training, change training by {"cd":"cd"}, image of 3147776 bytes for disk cd of training, <nil>`)

	c.change(func(f *status.Facts) {
		f.VMs[2].CD, c.cds = "cd", []api.Disk{{VM: "training", Name: "cd", SizeBytes: 3 << 20, CD: true}}
	})
	b.see("#vm-disks", "cd (CD), 3 MiB")
	b.press("#views", "Eject CD")
	b.press("dialog", "Eject")
	b.closed()
	b.tells("delete disk cd of training")
	b.clean()
}

const sixCPUs = `<Envelope xmlns:ovf="o"><References><File ovf:id="a" ovf:href="a.vmdk"/></References>
<DiskSection><Disk ovf:diskId="a" ovf:fileRef="a" ovf:capacity="4194304"/></DiskSection>
<VirtualSystem ovf:id="db"><VirtualHardwareSection>
<Item><ResourceType>3</ResourceType><VirtualQuantity>6</VirtualQuantity></Item>
<Item><ResourceType>17</ResourceType><HostResource>ovf:/disk/a</HostResource></Item>
</VirtualHardwareSection></VirtualSystem></Envelope>`

// TestImport brings a VMDK from a file and from a URL, and onto a disk that is there.
func TestImport(t *testing.T) {
	tier.In(t, "slow")
	raw := imagetest.Raw(1, 4<<20)
	copy(raw[446:], "\x00\x00\x00\x00\xef\x00\x00\x00\x00\x08\x00\x00\x00\x08\x00\x00"+string(make([]byte, 48))+"\x55\xaa") // an EFI system partition
	vmdk := imagetest.StreamVMDK(raw)
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path.Ext(r.URL.Path) {
		case ".vmdk":
			http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(vmdk))
		case ".ovf":
			http.ServeContent(w, r, "", time.Time{}, strings.NewReader(sixCPUs))
		default:
			http.NotFound(w, r)
		}
	}))
	defer web.Close()
	c := newClinic()
	addr, cert, _ := serve(t, c)
	b := start(t, c, addr, cert)
	b.logIn()
	for name, give := range map[string]func(){
		"file":      func() { b.chooseFile("dialog [name=files]", vmdk) },
		"vm-2-mail": func() { b.write("dialog [name=url]", web.URL+"/2_Mail.vmdk") },
	} {
		b.press("#page", "Import VM")
		give()
		b.press("dialog", "Inspect")
		b.see("dialog", "It has one disk: 4 MiB. The file doesn't tell the VM's memory. The")
		b.see("dialog", "It boots by UEFI firmware, as its first disk has an EFI system partition.")
		b.picture("bring")
		cure, change := "Call its card eth0", ""
		if name == "file" {
			b.run("tick Mend", chromedp.Click(chromedp.CSS("dialog [name=mend]")))
			cure, change = `Fixed: cmdline="net.ifnames=0".`, `, change file by {"cmdline":"net.ifnames=0"}`
		}
		b.press("dialog", "Import")
		b.see("dialog", name+" is imported.")
		b.see("dialog", "The guest starts without its network. "+cure)
		b.press("dialog", "Close")
		b.closed()
		b.tells(fmt.Sprintf(`create {"boot":"firmware","disks":[{"name":"root","size_bytes":4194304,"state":"to-import"}],"memory_mib":2048,"name":%q}, `+
			`image of 4194304 bytes for disk root of %[1]s, <nil>%s`, name, change))
	}
	c.change(func(f *status.Facts) { f.Host.MaxCPUs, f.Host.MaxCPUsWhy = 4, "host b has 4" })
	b.press("#page", "Import VM")
	b.write("dialog [name=url]", web.URL+"/db.ovf")
	b.press("dialog", "Inspect")
	b.see("dialog", "The VM had 6 processors, and has 4 here: host b has 4.")
	b.holds("the form has them", `document.querySelector("dialog [name=cpus]").value === "4"`)
	b.press("dialog", "Cancel")
	b.closed()
	b.open("#/vms/training")
	b.press("#views", "Import disk image")
	b.chooseFile("dialog [name=image]", vmdk)
	b.see("dialog", "It has a disk of 4 MiB in it.")
	b.tick()
	b.press("dialog", "Import")
	b.see("dialog", "Disk data holds the image.")
	b.tells("image of 4194304 bytes for disk data of training, <nil>")
	b.clean()
}

// TestImportBrokenOff: the host stops when the dialog is closed, and the same import resumes.
func TestImportBrokenOff(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	c.slow = true
	addr, cert, _ := serve(t, c)
	b := start(t, c, addr, cert)
	b.logIn()
	b.press("#page", "Import VM")
	b.chooseFile("dialog [name=files]", halfImported)
	b.press("dialog", "Inspect")
	b.see("dialog", "It has one disk")
	b.press("dialog", "Import")
	b.press("dialog", "Copy it anyway")
	b.see("dialog .progress", "Disk root: 100 % of 2 MiB")
	c.change(func(*status.Facts) {
		c.cds = []api.Disk{{VM: "file", Name: "root", SizeBytes: 2 << 20, State: "partial"}}
	})
	b.press("dialog", "Cancel")
	b.see("dialog", "You cancelled the import. file isn't complete: import the same files under that name to resume")
	b.press("dialog", "Close")
	b.closed()
	b.press("#page", "Import VM")
	b.chooseFile("dialog [name=files]", halfImported)
	b.press("dialog", "Inspect")
	b.see("dialog", "It has one disk")
	b.press("dialog", "Import")
	b.press("dialog", "Copy it anyway")
	b.see("dialog", "file is imported.")
	if told := c.told(); strings.Count(told, "create ") != 1 || !strings.Contains(told, "broken off") || !strings.HasSuffix(told, "1048576 bytes from 1048576 on") {
		t.Errorf("the host was told: %s", told)
	}
}

// halfImported is an image whose first half the clinic's partial disks hold.
var halfImported = bytes.Repeat([]byte{0xeb, 1}, 1<<20)

func (c *clinic) Sums(context.Context, string, string, int64) (api.DiskSums, error) {
	return api.DiskSums{PieceBytes: 1 << 20, SHA256: []string{fmt.Sprintf("%x", sha256.Sum256(halfImported[:1<<20])), "another"}}, nil
}

func (c *clinic) ResumeImport(_ context.Context, vm, disk string, from int64, rest io.Reader) (api.Disk, error) {
	n, err := io.Copy(io.Discard, rest)
	c.note("%d bytes from %d on", n, from)
	return api.Disk{VM: vm, Name: disk}, err
}
