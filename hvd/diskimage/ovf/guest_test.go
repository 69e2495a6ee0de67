package ovf

import (
	"slices"
	"strings"
	"testing"
)

func TestGuestSystem(t *testing.T) {
	for system, want := range map[string]bool{"winNetStandard": true, "windows2019srvNext-64": true, "darwin19-64": false, "rhel9-64": false} {
		if m, err := ParseVMX([]byte(vmxText(t) + "guestOS = " + system)); err != nil || m.Windows != want {
			t.Errorf("%s: %t, %v", system, m.Windows, err)
		}
	}
	for section, want := range map[string]bool{
		` vmw:osType="windows9Server64Guest">`:                                       true,
		`><Description>Microsoft Windows Server 2019 (64-bit)</Description>`:         true,
		`><Description>Other</Description><vbox:OSType>Windows2022_64</vbox:OSType>`: true,
		` vmw:osType="debian12_64Guest"><Description>Debian</Description>`:           false,
	} {
		text := strings.Replace(described(t, "vmware"), "</VirtualSystem>", "<OperatingSystemSection"+section+"</OperatingSystemSection></VirtualSystem>", 1)
		if m, err := Parse([]byte(text)); err != nil || m.Windows != want {
			t.Errorf("%s: %t, %v", section, m.Windows, err)
		}
	}
}

func TestNetworks(t *testing.T) {
	m, err := ParseVMX([]byte(vmxText(t) + "ethernet0.networkName = \"B\xfcro |22a=b|22\"\n" +
		"ethernet1.networkName = old\nethernet1.dvs.portgroupId = dvportgroup-75\n"))
	if err != nil || !slices.Equal(m.Networks, []string{`Büro "a=b"`, "dvportgroup-75"}) {
		t.Errorf("%q, %v", m.Networks, err)
	}
	m, err = Parse([]byte(`<Envelope><DiskSection><Disk diskId="a" capacity="512"/></DiskSection><VirtualSystem><VirtualHardwareSection>
		<Item><ResourceType>10</ResourceType><AddressOnParent>8</AddressOnParent><Connection>R&amp;D</Connection></Item>
		<Item><ResourceType>10</ResourceType><AddressOnParent>7</AddressOnParent><Connection> VM Network </Connection></Item>
		<Item><ResourceType>17</ResourceType><HostResource>ovf:/disk/a</HostResource></Item></VirtualHardwareSection></VirtualSystem></Envelope>`))
	if err != nil || !slices.Equal(m.Networks, []string{"VM Network", "R&D"}) {
		t.Errorf("%q, %v", m.Networks, err)
	}
}

func TestAnnotationBecomesNotes(t *testing.T) {
	const section = "<AnnotationSection><Info>x</Info><Annotation> a &lt;b&gt;\nc </Annotation></AnnotationSection></VirtualSystem>"
	m, err := Parse([]byte(strings.Replace(described(t, "vmware"), "</VirtualSystem>", section, 1)))
	if err != nil || m.Notes != "a <b>\nc" {
		t.Errorf("%q, %v", m.Notes, err)
	}
}
