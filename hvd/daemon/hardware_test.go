package daemon

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/image/tier"
)

// iso is the image of a CD of some sectors.
func iso(sectors int) []byte {
	b := imagetest.Raw(3, 4<<20)[:sectors*2048]
	clear(b[:17*2048])
	copy(b[16*2048:], "\x01CD001\x01")
	binary.LittleEndian.PutUint32(b[16*2048+80:], uint32(sectors))
	return b
}

// TestHardware has the real command, and the page's WebSocket, give VMs of a real host firmware, network cards, a CD and cloud-init.
func TestHardware(t *testing.T) {
	tier.In(t, "slow")
	x := newImporting(t)
	efi := bytes.Clone(x.root)
	efi[450] = 0xef
	const card = "<Item><rasd:ResourceType>10</rasd:ResourceType><rasd:Address>00:50:56:01:02:04</rasd:Address></Item></VirtualHardwareSection>"
	for name, b := range map[string][]byte{
		"efi.raw": efi, "a.iso": iso(601), "b.iso": iso(1500), "cut.iso": iso(601)[:1<<20],
		"two.ovf":  []byte(strings.NewReplacer("</VirtualHardwareSection>", card, "my%20root.vmdk", "efi.raw").Replace(exported)),
		"uefi.ovf": []byte(strings.Replace(exported, "</VirtualHardwareSection>", `<Config key="firmware" value="efi"/></VirtualHardwareSection>`, 1)),
		"keys":     []byte("\ufeff# mine\r\n\r\nssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA me\r\n"),
		"db.yaml":  []byte("#cloud-config\r\npassword: hush\r\n"),
	} {
		if err := os.WriteFile(filepath.Join(x.dir, name), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	web := httptest.NewServer(http.FileServer(http.Dir(x.dir)))
	defer web.Close()
	// The partner has never told what it can do, as one of an older release doesn't.
	x.run(t, "duet vm import two.ovf db", 0, "has only its first network card", "VM db boots directly, though its first disk has an EFI system partition")
	x.run(t, "duet delete db && duet vm import efi.raw db memory=64M boot=firmware", 1, "update that host first")
	if err := hostcfg.StorePartner(x.opt.Config, hostcfg.Peer{Key: peerKey}, hostcfg.Abilities{CPUs: 1}); err != nil {
		t.Fatal(err)
	}
	x.run(t, "duet vm import efi.raw db memory=64M boot=firmware", 0)
	x.run(t, "duet vm set db addresses=192.0.2.20/24", 1, "write 192.0.2.20 for that address alone")
	x.run(t, "duet vm set db router=on 'addresses=192.0.2.20, 2001:DB8::20' && duet vm db | grep addresses", 0, "192.0.2.20, 2001:db8::20")
	x.run(t, "duet vm set db cpu=host", 1, `expected "basic", "x86-64-v2" or "x86-64-v3"`)
	x.run(t, "duet vm set db CPU=x86_64-V3 && duet vm db | grep processor && duet delete db", 0, "x86-64-v3")
	t.Run("import", x.asTheyWere)
	t.Run("set", x.set)
	t.Run("cpus", x.cpus)
	t.Run("CD", func(t *testing.T) { x.cd(t, web.URL) })
	t.Run("socket", func(t *testing.T) { x.bySocket(t, web.URL) })
}

func (x *importing) asTheyWere(t *testing.T) {
	x.run(t, "tar cf - two.ovf data.raw.gz efi.raw | duet vm import - db nic2=vlan=30", 0,
		"VM db boots by UEFI firmware, as its first disk has an EFI system partition", "VM db will start with its own boot loader")
	x.run(t, "duet vm db", 0, "00:50:56:01:02:04, VLAN 30", "firmware")
	x.run(t, "grep -v ovf:/disk/b two.ovf >small.ovf; duet vm import small.ovf twin mac= boot=direct", 0, "duet vm set twin boot=firmware")
	x.run(t, "duet delete db; duet delete twin", 0)
	x.run(t, "duet vm import uefi.ovf db cmdline=quiet", 0, "as it started by UEFI before, so cmdline has no effect",
		"it has no EFI system partition", "duet vm set db boot=direct")
	x.run(t, "duet vm db", 0, "kernel arguments have no effect")
	x.run(t, "duet delete db", 0)
	x.run(t, "duet vm import a.iso", 1, "duet vm cd NAME FILE")
}

func (x *importing) set(t *testing.T) {
	x.run(t, "duet vm import disk.raw db memory=64M hostname=db.example", 0, "VM db boots by a BIOS")
	x.run(t, "duet vm set db vlan=20 nic=mtu=9000 nic2=mac=02:00:00:00:00:02 nic3=new ssh_keys=@keys user_data=@db.yaml", 0, "VM db is changed")
	x.run(t, "duet vm set db nic2=vlan=30", 0)
	x.run(t, "duet vm db", 0, ", VLAN 20, MTU 9000", "02:00:00:00:00:02, VLAN 30", "network card 3", "cloud-init")
	x.run(t, "(duet vm db; duet vm db --json; duet status --json; duet events --json) | grep hush", 1)
	x.run(t, "duet vm set db", 0, `"#cloud-config\npassword: hush\n"`, `"db.example"`, `AAA me"`)
	x.run(t, "duet vm set db nic2=vlan=5000", 1, "network card 2: vlan 5000: expected 1 to 4094")
	x.run(t, "duet vm set db vlan=red", 1, "vlan")
	x.run(t, "duet vm set db ssh_keys=@db.yaml", 1, "is no whole public key")
	x.run(t, "duet vm set db nic= nic3= cloud_init=", 0)
	v, err := x.c.VM(deadline(t), "db")
	if err != nil || v.CloudInit || len(*v.NICs) != 1 || (*v.NICs)[0] != (api.NIC{MAC: "02:00:00:00:00:02", VLAN: 30}) {
		t.Errorf("%+v, %v", v, err)
	}
	x.run(t, "duet delete db", 0)
}

func (x *importing) cd(t *testing.T, web string) {
	x.run(t, "duet vm import disk.raw db memory=64M boot=direct && duet disk create db cd 1M", 0) // a disk that only has such a name
	x.run(t, "duet vm cd db a.iso", 1, "duet vm set db boot=firmware")
	x.run(t, "duet vm set db boot=firmware && duet vm cd db --eject", 0, "has no CD")
	x.run(t, "duet disk import db root a.iso", 1, "duet vm cd NAME FILE")
	for _, c := range []struct {
		from    string
		sectors int
	}{{"a.iso", 601}, {"a.iso", 601}, {"- <b.iso", 1500}, {web + "/a.iso", 601}} {
		x.run(t, "duet vm cd db "+c.from, 0, "has the CD in its drive, as disk cd2")
		if got := export(t, x.c, "db", "cd2"); !bytes.HasPrefix(got, iso(c.sectors)) || len(got) >= c.sectors*2048+4096 {
			t.Errorf("%s: the CD has %d bytes, or others than the image", c.from, len(got))
		}
	}
	for from, want := range map[string]string{"one.qcow2": "no image of a CD", "cut.iso": "download it again", "- <cut.iso": "download it again", "- </dev/null": "empty"} {
		x.run(t, "duet vm cd db "+from, 1, want)
	}
	x.run(t, "duet disk list db | grep cd2; duet vm db", 0, "ready, CD", "disk cd2")
	x.run(t, "duet vm cd db --eject", 0, "disk cd2 deleted")
	if v, err := x.c.VM(deadline(t), "db"); err != nil || v.CD != "" || len(*v.Disks) != 2 {
		t.Errorf("%+v, %v", v, err)
	}
	x.ready(t, x.c, "db", "cd")
	x.holds(t, "db", x.root)
}

// talk does what the page does on /v1/import, and returns the host's last message.
func (x *importing) talk(t *testing.T, r api.ImportRequest, names ...string) (step api.ImportStep) {
	t.Helper()
	var files [][]byte
	for _, name := range names {
		b, err := os.ReadFile(filepath.Join(x.dir, name))
		if err != nil {
			t.Fatal(err)
		}
		files, r.Files = append(files, b), append(r.Files, api.ImportFile{Name: name, SizeBytes: int64(len(b))})
	}
	ctx := deadline(t)
	c, _, err := websocket.Dial(ctx, "wss://"+x.address+"/v1/import", &websocket.DialOptions{
		HTTPHeader: http.Header{"Authorization": {"Bearer s3cret"}},
		HTTPClient: &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}, // it is the test's own
	})
	if err != nil {
		t.Fatal(err)
	}
	defer c.CloseNow()
	for err = wsjson.Write(ctx, c, r); err == nil && step.Found == nil && step.Error == ""; {
		step = api.ImportStep{}
		if err = wsjson.Read(ctx, c, &step); step.Read != nil {
			err = c.Write(ctx, websocket.MessageBinary, files[step.Read.File][step.Read.At:][:step.Read.Bytes])
		} else if step.Filled != nil {
			x.filled = *step.Filled
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return step
}

func (x *importing) bySocket(t *testing.T, web string) {
	imagetest.Run(t, x.dir, `for f in vhdx vpc; do qemu-img convert -O $f disk.raw one.$f; done; qemu-img convert -O vmdk -o subformat=monolithicFlat disk.raw one.vmdk
		echo '{"name": "db", "memory_mib": 64, "disks": [{"name": "root", "size_bytes": "3M", "state": "to-import"},
			{"name": "disk2", "size_bytes": "20M"}]}' >db.json`)
	for from, disks := range map[string]int{
		"one.qcow2": 1, "disk.raw.gz": 1, "one.vhdx": 1, "one.vpc": 1, "one.vmdk,one-flat.vmdk": 1, "vm.ova": 2, "vm.ovf,data.raw.gz,my root.vmdk": 2, web + "/one.qcow2": 1, web + "/v1/vm.ovf": 2,
	} {
		x.run(t, "duet create db.json", 0)
		r, names := api.ImportRequest{VM: "db", Disks: []string{"root", "disk2"}}, strings.Split(from, ",")
		if strings.HasPrefix(from, web) {
			r.URL, names = from, nil
		}
		if step := x.talk(t, r, names...); step.Found == nil {
			t.Fatalf("%s: %s", from, step.Error)
		}
		x.holds(t, "db", [][]byte{x.root, x.data}[:disks]...)
	}
	if f := x.talk(t, api.ImportRequest{URL: web + "/two.ovf"}).Found; f == nil || !f.UEFI || f.Name != "Mail Server" || len(f.MACs) != 2 || !f.Disks[2].Empty {
		t.Errorf("found %+v", f)
	}
	whole := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(x.root) }))
	defer whole.Close()
	for want, step := range map[string]api.ImportStep{
		"the file is damaged":               x.talk(t, api.ImportRequest{}, "cut.ova"),
		"choose this file as well":          x.talk(t, api.ImportRequest{}, "vm.ovf"),
		"no image of a CD":                  x.talk(t, api.ImportRequest{CD: true}, "one.qcow2"),
		"expected files":                    x.talk(t, api.ImportRequest{}),
		"expected a URL":                    x.talk(t, api.ImportRequest{URL: "server.ova"}),
		"/none.ova: the server answers 404": x.talk(t, api.ImportRequest{URL: web + "/none.ova?key=secret"}),
		"only as a whole":                   x.talk(t, api.ImportRequest{URL: whole.URL}),
	} {
		if !strings.Contains(step.Error, want) {
			t.Errorf("%+v, want %q", step, want)
		}
	}
}
