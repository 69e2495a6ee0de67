package platform

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/checkup"
)

func TestUndriven(t *testing.T) {
	dir := t.TempDir()
	for _, d := range []struct{ address, class, vendor, device, driver string }{
		{"0000:00:1f.0", "0x060100", "0x8086", "0xa1c1", ""}, // a bridge
		{"0000:01:00.0", "0x020000", "0x8086", "0x1521", "igb"},
		{"0000:02:00.0", "0x020000", "0x19e5", "0x1822", ""},
		{"0000:03:00.0", "0x010700", "0x9005", "0x028f", ""},
		{"0000:04:00.0", "0x020000", "0x9005", "0x1521", ""}, // only other vendors have that number
		{"0000:05:00.0", "0x010400", "0xfff0", "0x0001", ""},
		{"0000:06:00.0", "", "", "", ""},
	} {
		at := filepath.Join(dir, d.address)
		errs := []error{os.Mkdir(at, 0o755)}
		for name, value := range map[string]string{"class": d.class, "vendor": d.vendor, "device": d.device} {
			errs = append(errs, os.WriteFile(filepath.Join(at, name), []byte(value+"\n"), 0o644))
		}
		if d.driver != "" {
			errs = append(errs, os.Symlink("../drivers/"+d.driver, filepath.Join(at, "driver")))
		}
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	want := []checkup.Device{
		{Address: "0000:02:00.0", Kind: "network card", Name: "Huawei Technologies Co., Ltd. Hi1822 Family (4*25GE) [19e5:1822]"},
		{Address: "0000:03:00.0", Kind: "disk controller", Name: "Adaptec Smart Storage PQI SAS [9005:028f]"},
		{Address: "0000:04:00.0", Kind: "network card", Name: "Adaptec [9005:1521]"},
		{Address: "0000:05:00.0", Kind: "disk controller", Name: "[fff0:0001]"},
	}
	if got := undriven(dir); !slices.Equal(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}
