package localdisk

import (
	"encoding/binary"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/api"
)

const noVerdict = "no verdict"

var answers = []struct {
	parse  func([]byte) (string, bool)
	answer []byte
	want   string
}{
	{nvmeHealth, nil, noVerdict},
	{nvmeHealth, []byte{3: 100, 10, 89, 511: 0}, ""},
	{nvmeHealth, []byte{3: 100, 255, 511: 0}, ""},
	{nvmeHealth, []byte{3: 9, 10, 511: 0}, "its spare blocks are nearly used up"},
	{nvmeHealth, []byte{0x0c, 511: 0}, "its reliability is degraded, and it has become read-only"},
	{nvmeHealth, []byte{0x20, 511: 0}, "it reports the critical warning 0x20"},
	{nvmeHealth, []byte{5: 90, 160: 1, 511: 0}, "it has used 90% of its rated writes, and it has had a media error"},
	{nvmeHealth, []byte{161: 1, 511: 0}, "it has had 256 media errors"},

	{scsiHealth, make([]byte, 64), noVerdict},
	{scsiHealth, []byte{0x2f, 3: 8, 6: 3, 4, 0, 0, 35, 60}, ""},
	{scsiHealth, []byte{0xaf, 3: 8, 6: 3, 4, 0x5d, 0x10, 35, 60}, predictsFailure},
	{scsiHealth, []byte{0x2f, 3: 8, 6: 3, 4, 0x5d, 0xff, 35, 60}, ""},
	{scsiHealth, []byte{0x2f, 3: 8, 6: 3, 4, 0x0b, 1, 65, 60}, "its temperature is out of range"},
	{scsiHealth, []byte{0x2f, 3: 8, 6: 3, 4, 0x0b, 5, 35, 60}, "it reports the SCSI warning 0B/05"},

	{ataHealth, nil, noVerdict},
	{ataHealth, []byte{0x72, 1, 0, 0x1d, 7: 14, 9, 12, 17: 0x4f, 19: 0xc2, 21: 0x50}, ""},
	{ataHealth, []byte{0x72, 1, 0, 0x1d, 7: 14, 9, 12, 17: 0xf4, 19: 0x2c, 21: 0x50}, predictsFailure},
	{ataHealth, []byte{0x72, 1, 0, 0x1d, 7: 18, 3, 2, 12: 9, 12, 21: 0xf4, 23: 0x2c, 25: 0x50}, predictsFailure},
	{ataHealth, []byte{0x72, 11, 7: 14, 9, 12, 11: 4, 17: 0x4f, 19: 0xc2, 21: 0x51}, noVerdict}, // SMART is off.
	{ataHealth, []byte{0xf0, 2: 1, 4: 0x50, 7: 10, 10: 0xf4, 0x2c, 0, 0x1d, 17: 0}, predictsFailure},
	{ataHealth, []byte{0x70, 2: 5, 7: 10, 10: 0xf4, 0x2c, 0x20, 0, 17: 0}, noVerdict},
}

func TestHealthAnswers(t *testing.T) {
	for i, c := range answers {
		got, ok := c.parse(c.answer)
		if !ok {
			got += noVerdict
		}
		if got != c.want {
			t.Errorf("answer %d: %q, want %q", i, got, c.want)
		}
	}
	if n, s := binary.Size(nvmeCommand{}), binary.Size(scsiCommand{}); n != 72 || s != 88 {
		t.Errorf("the kernel's structs have 72 and 88 bytes, and ours %d and %d", n, s)
	}
}

func FuzzHealth(f *testing.F) {
	for _, c := range answers {
		f.Add(c.answer)
	}
	f.Fuzz(func(t *testing.T, answer []byte) {
		unitAttention(answer)
		for _, parse := range []func([]byte) (string, bool){nvmeHealth, scsiHealth, ataHealth} {
			if text, ok := parse(answer); !ok && text != "" || text != api.OneLine(text) {
				t.Errorf("%q, %v", text, ok)
			}
		}
	})
}

// TestWarningStaysWithItsDisk has a disk that stops reporting, then hangs, and is then replaced. A
// FIFO for its vendor makes the checkup hang.
func TestWarningStaysWithItsDisk(t *testing.T) {
	t.Parallel()
	h := newHost(t, "")
	d := api.LocalDisk{Device: addDisk(t, h, "sda", map[string]string{"diskseq": "1"})}
	last := h.checkup(d)
	<-last.done
	last.after = verdict{health: predictsFailure}
	list, err := h.List()
	if err != nil || list[0].Health != predictsFailure {
		t.Errorf("without a new verdict: %+v, %v", list, err)
	}

	last = h.checkup(d)
	<-last.done
	last.after.asked = time.Time{}
	fifo := h.dirOf(d) + "/device/vendor"
	must(t, unix.Mkfifo(fifo, 0o600))
	hung := h.checkup(d)
	if got := hung.health(); got != predictsFailure || hung.finished() || h.checkup(d) != hung {
		t.Errorf("while it hangs: %q, or a second checkup has begun", got)
	}
	must(t, os.WriteFile(fifo, nil, 0))
	must(t, os.Remove(fifo))

	put(t, h.dirOf(d), map[string]string{"diskseq": "2"})
	if got := h.checkup(d).health(); got != "" {
		t.Errorf("its successor reports %q", got)
	}
}
