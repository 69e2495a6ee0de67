package ovf

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

// summary is a VM in a line, or the error.
func summary(m Machine, err error) string {
	if err != nil {
		return err.Error()
	}
	var disks []string
	for _, d := range m.Disks {
		disks = append(disks, fmt.Sprintf("%s:%dM", d.File, d.Size>>20))
	}
	return fmt.Sprintf("%v cpus=%d bios=%t uefi=%t %v left=%v", disks, m.Processors, m.BIOS, m.UEFI, m.MACs, m.LeftOut) + m.UnknownOrder + fmt.Sprint(" windows=", m.Windows)
}

func TestNoDiskIsLostOrMisplaced(t *testing.T) {
	item := func(kind int, fields ...string) string {
		text := fmt.Sprintf("<Item><ResourceType>%d</ResourceType>", kind)
		for _, f := range fields {
			name, value, _ := strings.Cut(f, "=")
			text += fmt.Sprintf("<%s>%s</%[1]s>", name, value)
		}
		return text + "</Item>"
	}
	a := func(fields ...string) string { return item(17, append(fields, "HostResource=ovf:/disk/da")...) }
	b := func(fields ...string) string { return item(17, append(fields, "HostResource=ovf:/disk/db")...) }
	const both, turned = "[a:1M b:2M]", "[b:2M a:1M]"
	for name, c := range map[string]struct{ ofB, ofVM, items, want string }{
		"unknown firmware": {"", "", a() + b(), both + " cpus=0 bios=false uefi=false [] left=[]"},
		"oVirt": {
			`boot="True"`, "<BiosType>2</BiosType>",
			a() + b() + item(10, "MACAddress=02:00:00:00:00:01") + item(3, "num_of_sockets=2", "cpu_per_socket=3"),
			turned + " cpus=6 bios=false uefi=true [02:00:00:00:00:01] left=[]",
		},
		"oVirt's BIOS":       {"", "<BiosType>1</BiosType>", a(), "bios=true uefi=false"},
		"oVirt's boot order": {"", "", a("BootOrder=0") + b("BootOrder=2"), turned},
		"oVirt's references": {"", "", item(17, "HostResource=group/fa") + item(17, "HostResource=ovf:disk/db"), both},
		"VMware's BIOS":      {"", "", "<System><VirtualSystemType>vmx-08</VirtualSystemType></System>" + a(), "bios=true"},
		"by file":            {"", "", a() + item(17, "HostResource=ovf:/file/fb") + item(17, "HostResource=ovf:/file/fc"), "[a:1M b:2M c:0M]"},
		"by size":            {"", "", a() + item(17, "VirtualQuantity=8", "AllocationUnits=byte * 2^20"), "[a:1M :8M]"},
		"NVDIMM":             {"", "", item(20, "HostResource=ovf:/disk/db") + a(), both},
		"in no drive":        {"", "", a(), `left=[disk "b", which is in none`},
		"CD":                 {"", "", a() + b() + item(15, "HostResource=ovf:/file/fc"), both + ` cpus=0 bios=false uefi=false [] left=[the CD or floppy image "c"]`},
		"other device":       {"", "", a() + b() + item(24, "HostResource=/file/fc"), `left=[the file "c"`},
		"Windows":            {"", `<OperatingSystemSection osType="windows8Server64Guest"/>`, a() + b(), "windows=true"},
		"TPM":                {"", "", a() + b() + item(1, "ResourceSubType=vmware.vtpm"), "left=[its TPM"},
		"reservation":        {"", "", a() + b() + item(4, "Reservation=300"), both},
		"empty drive":        {"", "", a() + b() + item(17, "ElementName=RDM"), `left=[drive "RDM", for which`},
		"PCI device":         {"", "", a() + b() + item(1, "ResourceSubType=vmware.pci.passthrough-ah", "ElementName=GPU"), `left=["GPU", a PCI`},
		"Secure Boot": {
			"", "", a() + b() + `<Config key="firmware" value="efi"/><Config key="bootOptions.efiSecureBootEnabled" value="true"/>`,
			"left=[Secure Boot",
		},
		"shared file": {`/><Disk diskId="larger" fileRef="fb"`, "", a() + b(), "left=[]"},
		"vCloud's cards": {
			"", `<NetworkConnectionSection><NetworkConnection><NetworkConnectionIndex>2</NetworkConnectionIndex>
				<MACAddress>02:00:00:00:00:02</MACAddress></NetworkConnection></NetworkConnectionSection>`,
			a() + item(10, "AddressOnParent=10", "Address=02:00:00:00:00:10") + item(10, "AddressOnParent=2"),
			"[02:00:00:00:00:02 02:00:00:00:00:10]",
		},
		"controllers": {
			"", "", item(6, "InstanceId=4", "Address=1") + item(6, "InstanceId=3", "Address=0") + b("Parent=4") + a("Parent=3", "AddressOnParent=1"), both,
		},
	} {
		text := `<Envelope><References><File id="fa" href="a"/><File id="fb" href="b"/><File id="fc" href="c"/></References>
			<DiskSection><Disk diskId="da" fileRef="fa" capacity="1048576"/><Disk diskId="db" fileRef="fb" capacity="2097152" ` + c.ofB + `/></DiskSection>
			<VirtualSystem>` + c.ofVM + `<VirtualHardwareSection>` + c.items + `</VirtualHardwareSection></VirtualSystem></Envelope>`
		old := text
		for name, as := range map[string]string{"DiskSection": "Section", "VirtualHardwareSection": "Section", "VirtualSystem": "Content"} {
			old = strings.NewReplacer("<"+name+">", "<"+as+` xsi:type="ovf:`+name+`_Type">`, "</"+name+">", "</"+as+">").Replace(old)
		}
		for _, text := range []string{text, old} {
			if got := summary(Parse([]byte(text))); !strings.Contains(got, c.want) {
				t.Errorf("%s: %s\nwant %s", name, got, c.want)
			}
		}
	}
}

func TestDisksWithOneID(t *testing.T) {
	const twin = `<Disk ovf:diskId="root" ovf:fileRef="twin"/></DiskSection>`
	text := strings.Replace(described(t, "vmware"), "</DiskSection>", twin, 1)
	if got := summary(Parse([]byte(text))); !strings.Contains(got, `left=[disk "twin"`) {
		t.Error(got)
	}
}

func TestGanetiMAC(t *testing.T) {
	const text = `<Envelope><GanetiSection><Network><Nic><MACAddress>auto</MACAddress></Nic>
		<Nic><MACAddress>02:00:00:00:00:01</MACAddress></Nic></Network></GanetiSection>
		<VirtualSystem><VirtualHardwareSection><Item><ResourceType>17</ResourceType>
		<VirtualQuantity>512</VirtualQuantity></Item></VirtualHardwareSection></VirtualSystem></Envelope>`
	if got := summary(Parse([]byte(text))); !strings.Contains(got, "[ 02:00:00:00:00:01]") {
		t.Error(got)
	}
}

func vmxText(tb testing.TB) string {
	b, err := os.ReadFile("testdata/shop.vmx")
	if err != nil {
		tb.Fatal(err)
	}
	return string(b)
}

func TestVMX(t *testing.T) {
	text := vmxText(t)
	want := Machine{
		Name: `Bäcker "2"`, MemoryMiB: 512, Processors: 2, BIOS: true, MACs: []string{"00:0c:29:01:02:03", "00:50:56:01:02:03"},
		Disks:   []Disk{{File: "shop-000001.vmdk"}, {File: "two.vmdk"}, {File: "ten.vmdk"}},
		LeftOut: []string{`the CD or floppy image "C:\\a.iso"`, `disk "removed.vmdk", whose drive is switched off`},
	}
	wide := "\xff\xfe"
	for _, r := range text {
		wide += string([]byte{byte(r), 0})
	}
	for name, text := range map[string]string{
		"plain": text, "mark": "\ufeff" + text, "UTF-16": wide, "Latin-1": strings.ReplaceAll(text, "ä", "\xe4"),
		"CR LF": strings.ReplaceAll(text, "\n", "\r\n\r\n"), "tight": strings.ReplaceAll(text, " = ", "="),
		"case": strings.NewReplacer("TRUE", "true", "fileName", "FILENAME", `"512"`, "512 # MiB").Replace(text),
	} {
		if got, err := ParseVMX([]byte(text)); err != nil || !IsVMX([]byte(text)) || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
	const ide = "ide0:0.present = TRUE\nide0:0.fileName = ide.vmdk\n"
	for more, want := range map[string]string{
		`firmware = "efi"`:                              "bios=false uefi=true",
		ide:                                             `a line bios.hddOrder = "ide0:0"`,
		ide + `bios.hddOrder = "IDE0:0,scsi0:0"`:        "[ide.vmdk:0M shop-000001.vmdk:0M",
		`scsi0:2.fileName = "/vmfs/b/ten.vmdk"`:         "under a name of its own",
		`scsi0:2.fileName = "../../x.vmdk"`:             " x.vmdk:0M",
		`scsi0:2.deviceType = "scsi-passthru"`:          "scsi0:2, a device of its old host",
		`checkpoint.vmState = "shop.vmss"`:              "the memory of the suspended VM",
		`ethernet1.startConnected = "FALSE"`:            "ethernet1 was disconnected",
		`usb.autoConnect.device0 = "vid:529"`:           "USB devices",
		"serial0.present=TRUE\nserial0.fileType=device": "serial0, a port",
		"firmware=efi\nuefi.secureBoot.enabled=TRUE":    "Secure Boot",
		`vtpm.present = "TRUE"`:                         "its TPM",
		`scsi0.present = "FALSE"`:                       "the VM has no disk",
		"scsi0.present=0\nencryption.keySafe=x":         "is encrypted",
		strings.Repeat("\n", MaxSize):                   "larger than 8 MiB",
	} {
		if got := summary(ParseVMX([]byte(text + more))); !strings.Contains(got, want) {
			t.Errorf("%.60q: %s", more, got)
		}
	}
	if IsVMX([]byte("\xeb\x00\n" + text)) {
		t.Error("a disk that holds a .vmx is taken for one")
	}
}

func FuzzParseVMX(f *testing.F) {
	f.Add([]byte(vmxText(f)))
	f.Fuzz(func(t *testing.T, b []byte) {
		IsVMX(b)
		m, err := ParseVMX(b)
		for _, d := range m.Disks {
			if !filepath.IsLocal(d.File) {
				t.Errorf("a disk %+v", d)
			}
		}
		if err == nil && len(m.Disks) == 0 {
			t.Errorf("%+v", m)
		}
	})
}
