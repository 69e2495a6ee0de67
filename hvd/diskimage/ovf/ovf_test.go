package ovf

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"
)

func described(tb testing.TB, name string) string {
	tb.Helper()
	b, err := os.ReadFile("testdata/" + name + ".ovf")
	if err != nil {
		tb.Fatal(err)
	}
	return string(b)
}

var vmware = Machine{
	Name: "Praxis Müller", MemoryMiB: 4096, Processors: 2, UEFI: true, MACs: []string{"00:50:56:aa:bb:cc", ""},
	Disks: []Disk{{File: "root.vmdk", Size: 20 << 30, FileSize: 68096}, {File: "data.vmdk.gz", Gzip: true, Size: 1 << 20}, {Size: 8 << 30}},
}

func TestExporters(t *testing.T) {
	for name, want := range map[string]Machine{
		"vmware":     vmware,
		"virtualbox": {Name: "web", MemoryMiB: 768, Processors: 1, UEFI: true, MACs: []string{"08:00:27:01:02:03"}, Disks: []Disk{{File: "web-disk001.vmdk", Size: 10 << 30}}},
	} {
		b := []byte(described(t, name))
		if got, err := Parse(b); err != nil || !Is(b) || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %v\ngot  %+v\nwant %+v", name, err, got, want)
		}
	}
}

func TestEncodings(t *testing.T) {
	text := described(t, "vmware")
	wide := func(order binary.AppendByteOrder) (b []byte) {
		for _, u := range utf16.Encode([]rune("\ufeff" + strings.Replace(text, "UTF-8", "UTF-16", 1))) {
			b = order.AppendUint16(b, u)
		}
		return b
	}
	for name, b := range map[string][]byte{
		"mark": []byte("\ufeff" + text), "CR LF": []byte(strings.ReplaceAll(text, "\n", "\r\n")), "empty lines": []byte("\n\n" + text),
		"little": wide(binary.LittleEndian), "big": wide(binary.BigEndian),
		"Latin-1": []byte(strings.NewReplacer("ü", "\xfc", "UTF-8", "ISO-8859-1").Replace(text)),
	} {
		want := vmware
		if name == "Latin-1" {
			want.Name = "Praxis M_ller"
		}
		if got, err := Parse(b); err != nil || !Is(b) || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

func TestBootOrder(t *testing.T) {
	text := strings.Replace(described(t, "vmware"), "</VirtualSystem>",
		`<vmw:BootOrderSection vmw:instanceId="3" vmw:type="cdrom"/><vmw:BootOrderSection vmw:instanceId="7" vmw:type="disk"/></VirtualSystem>`, 1)
	want := []Disk{vmware.Disks[1], vmware.Disks[0], vmware.Disks[2]}
	if got, err := Parse([]byte(text)); err != nil || !reflect.DeepEqual(got.Disks, want) {
		t.Errorf("%+v, %v", got.Disks, err)
	}
}

func TestRefused(t *testing.T) {
	text := described(t, "vmware")
	for _, c := range []struct{ old, new, want string }{
		{"</Envelope>", "", "the file is damaged"},
		{"</Envelope>", "<VirtualSystemCollection><VirtualSystem/></VirtualSystemCollection></Envelope>", "it describes 2 VMs"},
		{"VirtualSystem", "Other", "it describes no VM"},
		{"rasd:HostResource>", "rasd:Other>", "the VM has no disk"},
		{"ovf:/disk/data", "/dev/sdb", `names a disk "sdb" that it doesn't describe`},
		{`ovf:diskId="root"`, `ovf:diskId="root" ovf:parentRef="data"`, "only what differs from another disk"},
		{`ovf:diskId="root"`, `ovf:diskId="other"`, `names a disk "root" that it doesn't describe`},
		{`ovf:fileRef="file1"`, `ovf:fileRef="file9"`, `in a file "file9"`},
		{`"root.vmdk"`, `"../root.vmdk"`, "isn't beside the VM's description"},
		{`"root.vmdk"`, `"https://example.org/root.vmdk"`, "isn't beside the VM's description"},
		{`"gzip"`, `"lzo"`, `compressed by "lzo"`},
		{`ovf:value="8"`, `ovf:value=""`, "is no size"},
		{"byte * 2^20<", "hertz<", "the VM's memory"},
		{"<References>", "<!--" + strings.Repeat(" ", MaxSize) + "--><References>", "larger than 8 MiB"},
	} {
		_, err := Parse([]byte(strings.ReplaceAll(text, c.old, c.new)))
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.60s: %v", c.new, err)
		}
	}
}

func TestAmount(t *testing.T) {
	for _, c := range []struct {
		quantity, units string
		want            int64 // 0: refused
	}{
		{"5", "", 5},
		{" 2\n", "MegaBytes", 2 << 20},
		{"3", "byte * 2 ^ 30", 3 << 30},
		{"1", "byte*1024*1024", 1 << 20},
		{"2", "byte * 10^9", 2e9},
		{"0", "byte", 0},
		{"-1", "byte", 0},
		{"", "byte * 2^20", 0},
		{"1", "byte * 2^64", 0},
		{"1", "byte * 1^999999999999", 0},
		{"9223372036854775807", "byte * 2", 0},
	} {
		if got, err := amount(c.quantity, c.units); got != c.want || (err == nil) != (c.want > 0) {
			t.Errorf("%q %q: %d, %v", c.quantity, c.units, got, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(described(f, "vmware")))
	f.Add([]byte(described(f, "virtualbox")))
	f.Add([]byte("\xff\xfe"))
	f.Fuzz(func(t *testing.T, b []byte) {
		Is(b)
		m, err := Parse(b)
		if err != nil {
			return
		}
		for _, d := range m.Disks {
			if d.Size < 0 || d.File == "" && d.Size == 0 || d.File != "" && !filepath.IsLocal(d.File) {
				t.Errorf("a disk %+v", d)
			}
		}
		if len(m.Disks) == 0 || m.MemoryMiB < 0 {
			t.Errorf("%+v", m)
		}
	})
}
