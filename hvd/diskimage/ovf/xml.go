package ovf

import (
	"bytes"
	"encoding/binary"
	"encoding/xml"
	"io"
	"slices"
	"strings"
	"unicode/utf16"
)

// envelope is the part of a description that is read.
type envelope struct {
	XMLName        xml.Name `xml:"Envelope"`
	Files          []file   `xml:"References>File"`
	Disks          []disk   `xml:"DiskSection>Disk"`
	Configurations []struct {
		ID      string `xml:"id,attr"`
		Default string `xml:"default,attr"`
	} `xml:"DeploymentOptionSection>Configuration"`
	GanetiNICs []connection `xml:"GanetiSection>Network>Nic"`
	collection
}

// connection is a network card in a vendor's section.
type connection struct{ NetworkConnectionIndex, MACAddress string }

type file struct {
	ID          string `xml:"id,attr"`
	Name        string `xml:"href,attr"`
	Compression string `xml:"compression,attr"`
	Size        string `xml:"size,attr"`
	ChunkSize   string `xml:"chunkSize,attr"`
}

type disk struct {
	ID       string `xml:"diskId,attr"`
	File     string `xml:"fileRef,attr"`
	Parent   string `xml:"parentRef,attr"`
	Capacity string `xml:"capacity,attr"`
	Units    string `xml:"capacityAllocationUnits,attr"`

	// These are oVirt's.
	Boot         string `xml:"boot,attr"`
	GiB          string `xml:"size,attr"`
	VolumeFormat string `xml:"volume-format,attr"`
}

// collection holds VMs, and further collections.
type collection struct {
	Systems     []system     `xml:"VirtualSystem"`
	Collections []collection `xml:"VirtualSystemCollection"`
	Properties  []setting    `xml:"ProductSection>Property"`
}

type setting struct {
	Key   string `xml:"key,attr"`
	Value string `xml:"value,attr"`
}

// system is a VM.
type system struct {
	ID         string       `xml:"id,attr"`
	Name       string       `xml:"Name"`
	Hardware   []hardware   `xml:"VirtualHardwareSection"` // each is for another kind of host
	Properties []setting    `xml:"ProductSection>Property"`
	BootOrder  []bootDevice `xml:"BootOrderSection"`
	Annotation string       `xml:"AnnotationSection>Annotation"`
	BiosType   string       // oVirt's: 0 and 1 are SeaBIOS, higher ones UEFI
	OS         struct {
		Type        string `xml:"osType,attr"`
		Description string
		VirtualBox  string `xml:"OSType"`
	} `xml:"OperatingSystemSection"`
	VirtualBox struct {
		Firmware struct {
			Type string `xml:"type,attr"`
		} `xml:"Firmware"`
		Adapters []struct {
			Enabled string `xml:"enabled,attr"`
			MAC     string `xml:"MACAddress,attr"`
		} `xml:"Network>Adapter"`
	} `xml:"Machine>Hardware"`
	Connections []connection `xml:"NetworkConnectionSection>NetworkConnection"` // vCloud's
}

type bootDevice struct {
	ID   string `xml:"instanceId,attr"`
	Type string `xml:"type,attr"`
}

type hardware struct {
	Items   []item    `xml:"Item"`
	Storage []item    `xml:"StorageItem"`
	Ports   []item    `xml:"EthernetPortItem"`
	VMware  []setting `xml:"Config"`
	Family  string    `xml:"System>VirtualSystemType"`
}

// item is a part of a VM's hardware.
type item struct {
	Configuration string    `xml:"configuration,attr"`
	Bound         string    `xml:"bound,attr"`
	VMware        []setting `xml:"Config"`

	InstanceID, ResourceType, Parent, Address, AddressOnParent, HostResource, AllocationUnits, VirtualQuantity string
	ElementName, ResourceSubType, Connection                                                                   string

	// These are oVirt's.
	MACAddress, BootOrder string
	Sockets               string `xml:"num_of_sockets"`
	Cores                 string `xml:"cpu_per_socket"`
	Threads               string `xml:"threads_per_cpu"`
}

func (i item) processors() int {
	if number(i.Sockets) == 0 {
		return number(i.VirtualQuantity)
	}
	factor := func(text string) int { return min(max(1, number(text)), 1<<10) }
	return factor(i.Sockets) * factor(i.Cores) * factor(i.Threads)
}

func decode(b []byte) (e envelope, err error) {
	d := xml.NewDecoder(bytes.NewReader(toUTF8(b)))
	d.CharsetReader = func(_ string, in io.Reader) (io.Reader, error) { return in, nil } // it is UTF-8 by now, whatever it says
	err = xml.NewTokenDecoder(&renamer{in: d}).Decode(&e)
	return e, err
}

// renamer gives the elements of OVF 0.9 the names of 1.0: <Section xsi:type="ovf:DiskSection_Type">
// becomes <DiskSection>.
type renamer struct {
	in   *xml.Decoder
	open []xml.Name
}

// Token implements xml.TokenReader.
func (r *renamer) Token() (xml.Token, error) {
	token, err := r.in.Token()
	switch t := token.(type) {
	case xml.StartElement:
		switch t.Name.Local {
		case "InstanceId":
			t.Name.Local = "InstanceID"
		case "Content", "Section":
			for _, a := range t.Attr {
				if name, ok := strings.CutSuffix(a.Value, "_Type"); ok && a.Name.Local == "type" {
					t.Name.Local = name[strings.IndexByte(name, ':')+1:]
				}
			}
		}
		r.open = append(r.open, t.Name)
		return t, err
	case xml.EndElement: // the decoder has matched it with a start
		t.Name, r.open = r.open[len(r.open)-1], r.open[:len(r.open)-1]
		return t, err
	}
	return token, err
}

// toUTF8 converts UTF-16, which XML begins with a byte-order mark. Letters of older encodings become "_": they stand in names and licences.
func toUTF8(b []byte) []byte {
	var order binary.ByteOrder
	switch {
	case bytes.HasPrefix(b, []byte("\xff\xfe")):
		order = binary.LittleEndian
	case bytes.HasPrefix(b, []byte("\xfe\xff")):
		order = binary.BigEndian
	default:
		return bytes.ToValidUTF8(bytes.TrimPrefix(b, []byte("\ufeff")), []byte("_"))
	}
	units := make([]uint16, len(b)/2-1)
	for i := range units {
		units[i] = order.Uint16(b[2+2*i:])
	}
	return []byte(string(utf16.Decode(units)))
}

// all returns a collection's VMs, and notes the values of all properties.
func (c collection) all(values map[string]string) (list []system) {
	for todo := []collection{c}; len(todo) > 0; todo = todo[1:] {
		properties := todo[0].Properties
		for _, s := range todo[0].Systems {
			properties = append(properties, s.Properties...)
		}
		for _, p := range properties {
			values[p.Key] = p.Value
		}
		list, todo = append(list, todo[0].Systems...), append(todo, todo[0].Collections...)
	}
	return list
}

// configuration is the size in which an appliance is deployed if nobody chooses one.
func (e envelope) configuration() string {
	for _, c := range e.Configurations {
		if isTrue(c.Default) {
			return c.ID
		}
	}
	if len(e.Configurations) > 0 {
		return e.Configurations[0].ID
	}
	return ""
}

// items are the VM's hardware in a configuration, without the items that only tell a lower or upper limit.
func (s system) items(configuration string) []item {
	if len(s.Hardware) == 0 {
		return nil
	}
	h := s.Hardware[0]
	return slices.DeleteFunc(slices.Concat(h.Items, h.Storage, h.Ports), func(i item) bool {
		return i.Bound == "min" || i.Bound == "max" || i.Configuration != "" && !slices.Contains(strings.Fields(i.Configuration), configuration)
	})
}

// secureBoot reports whether VMware's firmware checked signatures.
func (s system) secureBoot() bool {
	return len(s.Hardware) > 0 && slices.ContainsFunc(s.Hardware[0].VMware, func(c setting) bool {
		return strings.EqualFold(c.Key, "bootOptions.efiSecureBootEnabled") && isTrue(c.Value)
	})
}

// firmware says how the VM started. VMware and VirtualBox leave out their default, the BIOS.
func (s system) firmware() (bios, uefi bool) {
	var h hardware
	if len(s.Hardware) > 0 {
		h = s.Hardware[0]
	}
	name, family := s.VirtualBox.Firmware.Type, strings.ToLower(h.Family)
	for _, c := range h.VMware {
		if strings.EqualFold(c.Key, "firmware") {
			name = c.Value
		}
	}
	uefi = strings.Contains(strings.ToLower(name), "efi") || number(s.BiosType) >= 2
	told := name != "" || s.BiosType != "" || strings.Contains(family, "vmx-") || strings.Contains(family, "virtualbox")
	return told && !uefi, uefi
}
