package vmimport

import (
	"fmt"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/diskimage/ovf"
	"github.com/duet-ft/duet/hvd/volume/vmfield"
)

func TestImportBringsNotesAlong(t *testing.T) {
	vmx := func(annotation string) ovf.Machine {
		m, err := ovf.ParseVMX([]byte("scsi0:0.present = TRUE\nscsi0:0.fileName = a.vmdk\nannotation = \"" + annotation + "\"\n"))
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	for _, c := range []struct {
		annotation string
		patch      object
		want       any
		note       string
	}{
		{"B\xfcro|0D|0A|22a|22 #1|1B[2J", nil, "Büro\n\"a\" #1[2J", "keeps its notes"},
		{strings.Repeat("ü", vmfield.MaxNotes+1), nil, strings.Repeat("ü", vmfield.MaxNotes), "only the first 4096"},
		{"old", object{"notes": "new"}, "new", ""},
		{"|0A", nil, nil, ""},
	} {
		p := NewPlan(vmx(c.annotation), current, Options{}, c.patch)
		if p.Fields["notes"] != c.want || !strings.Contains(fmt.Sprint(p.Notes), c.note) {
			t.Errorf("%.40q: %.40q, %v", c.annotation, p.Fields["notes"], p.Notes)
		}
	}
}
