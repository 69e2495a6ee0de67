package ovf

import (
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	const (
		drive = "<Item><ResourceType>17</ResourceType><Parent>%[1]d</Parent><HostResource>ovf:/disk/d%[1]d</HostResource></Item>"
		card  = "<Item><ResourceType>10</ResourceType><InstanceID>%d</InstanceID></Item>"
	)
	description := func(disks, cards int) []byte {
		return []byte("<Envelope><References>" + tenfold.Lines(disks, `<File id="f%[1]d" href="%[1]d.vmdk"/>`) + "</References><DiskSection>" +
			tenfold.Lines(disks, `<Disk diskId="d%[1]d" fileRef="f%[1]d" capacity="1"/>`) + "</DiskSection><VirtualSystem><ProductSection>" +
			tenfold.Lines(cards, `<Property key="k%d" value="v"/>`) + "</ProductSection><VirtualHardwareSection>" +
			tenfold.Lines(disks, drive) + tenfold.Lines(cards, card) + "</VirtualHardwareSection></VirtualSystem></Envelope>")
	}
	tenfold.Check(t, "disks", maxDisks/10, func(n int) tenfold.Parse {
		b := description(n, 0)
		return func() (int, error) {
			m, err := Parse(b)
			return len(m.Disks), err
		}
	})
	tenfold.Check(t, "cards and properties", 200, func(n int) tenfold.Parse {
		b := description(1, n)
		return func() (int, error) {
			m, err := Parse(b)
			return len(m.MACs), err
		}
	})
}
