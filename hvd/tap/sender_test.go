package tap

import (
	"encoding/hex"
	"net"
	"strings"
	"testing"
)

func TestSender(t *testing.T) {
	const head = "ffffffffffff525400123456" + "0806" + "0001" + "0800" + "0604" + "0001" + "525400123456"
	dhcp := "ffffffffffff525400123456" + "0800" + "450001480000000040110000" + "00000000ffffffff" + "0044004301340000" + strings.Repeat("00", 236) + "63825363"
	for _, x := range []struct{ name, frame, want string }{
		{"a question for the gateway", head + "c0000214" + "000000000000" + "c0000201", "192.0.2.20"},
		{"a probe", head + "00000000" + "000000000000" + "c0000214", "invalid IP"},
		{"cut off", head + "c0000214", "invalid IP"},
		{"another protocol", "ffffffffffff525400123456" + "0800" + "45000054000040004001" + "0000c0000214c0000201" + "0000000000000000000000", "invalid IP"},
		{"the announcement", hex.EncodeToString(Announcement(net.HardwareAddr{2, 0, 0, 0, 0, 1})), "invalid IP"},
		{"it takes what a DHCP server offers", dhcp + "350103" + "00" + "3204c0000214" + "ff", "192.0.2.20"},
		{"it only wishes for an address", dhcp + "350101" + "3204c0000214" + "ff", "invalid IP"},
		{"an option is cut off", dhcp + "350103" + "3204c000", "invalid IP"},
		{"nothing", "", "invalid IP"},
	} {
		frame, err := hex.DecodeString(x.frame)
		if err != nil {
			t.Fatal(err)
		}
		if got := Sender(frame).String(); got != x.want {
			t.Errorf("%s: %s, want %s", x.name, got, x.want)
		}
	}
}
