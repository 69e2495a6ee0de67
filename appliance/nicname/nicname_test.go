package nicname

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// nics makes a list of "name mac bus"; what is a dash is empty.
func nics(specs ...string) []NIC {
	var list []NIC
	for _, s := range specs {
		f := strings.Fields(strings.ReplaceAll(s, "-", ""))
		for len(f) < 3 {
			f = append([]string{""}, f...)
		}
		list = append(list, NIC{f[0], f[1], f[2]})
	}
	return list
}

func text(list []NIC) string {
	var all []string
	for _, n := range list {
		all = append(all, n.Name+"="+n.MAC)
	}
	return strings.Join(all, " ")
}

func TestTable(t *testing.T) {
	two := nics("eth0 aa 03", "eth1 bb 04")
	for name, c := range map[string]struct {
		known, there []NIC
		named, table string
	}{
		"first boot, by place":       {nil, nics("eth0 bb 04", "eth1 aa 03"), "eth0=aa eth1=bb", "eth0=aa eth1=bb"},
		"first boot, USB last":       {nil, nics("eth0 bb 03/usb2/2-1", "eth1 aa 04"), "eth0=aa eth1=bb", "eth0=aa eth1=bb"},
		"found in another order":     {two, nics("eth0 bb 04", "eth1 aa 03"), "eth0=aa eth1=bb", "eth0=aa eth1=bb"},
		"a card more, in front":      {two, nics("eth0 cc 02", "eth1 aa 03", "eth2 bb 04"), "eth0=aa eth1=bb eth2=cc", "eth0=aa eth1=bb eth2=cc"},
		"and places have moved":      {two, nics("eth0 cc 03", "eth1 aa 04", "eth2 bb 05"), "eth0=aa eth1=bb eth2=cc", "eth0=aa eth1=bb eth2=cc"},
		"one is gone":                {two, nics("eth0 bb 04"), "eth1=bb", "eth0=aa eth1=bb"},
		"one is gone, one is new":    {two, nics("eth0 bb 04", "eth1 cc 09"), "eth1=bb eth2=cc", "eth0=aa eth1=bb eth2=cc"},
		"one is replaced":            {two, nics("eth0 cc 03", "eth1 bb 04"), "eth0=cc eth1=bb", "eth0=cc eth1=bb"},
		"the disk in another server": {two, nics("eth0 dd 04", "eth1 cc 03"), "eth0=cc eth1=dd", "eth0=cc eth1=dd"},
		"none":                       {two, nil, "", "eth0=aa eth1=bb"},
	} {
		t.Run(name, func(t *testing.T) {
			named, table := Table(c.known, c.there)
			if text(named) != c.named || text(table) != c.table {
				t.Errorf("%s; kept %s\nwant %s; kept %s", text(named), text(table), c.named, c.table)
			}
		})
	}
}

// TestNames plugs cards in and out at random, and lets the kernel count them as it likes: a card that stays keeps its name,
// and renaming gets there without taking a name that is in use.
func TestNames(t *testing.T) {
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 0))
		var table []NIC
		last := map[string]string{}
		for boot := range 30 {
			var there []NIC
			for card := range 12 {
				if r.IntN(3) > 0 {
					there = append(there, NIC{MAC: fmt.Sprint("card", card), Bus: fmt.Sprint("slot", card+r.IntN(2)*boot)})
				}
			}
			r.Shuffle(len(there), func(i, j int) { there[i], there[j] = there[j], there[i] })
			now, in := map[string]string{}, map[string]string{}
			for i := range there {
				there[i].Name = fmt.Sprint("eth", i)
				now[there[i].MAC], in[there[i].Name] = there[i].Name, there[i].MAC
			}
			var named []NIC
			named, table = Table(table, there)
			for _, s := range Rename(now, named) {
				if in[s.From] == "" || in[s.To] != "" {
					t.Fatalf("seed %d: %s can't become %s", seed, s.From, s.To)
				}
				in[s.To], in[s.From] = in[s.From], ""
			}
			if len(named) != len(there) || len(table) > maxEntries {
				t.Fatalf("seed %d: %d of %d have names, %d are kept", seed, len(named), len(there), len(table))
			}
			here := map[string]string{}
			for _, n := range named {
				if in[n.Name] != n.MAC {
					t.Fatalf("seed %d: %s is %q, want %q", seed, n.Name, in[n.Name], n.MAC)
				}
				if was := last[n.MAC]; was != "" && was != n.Name {
					t.Fatalf("seed %d: %s was %s and is %s", seed, n.MAC, was, n.Name)
				}
				here[n.MAC] = n.Name
			}
			last = here
		}
	}
}

func TestFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "duet", "nics.json")
	if list, err := load(path); err != nil || list != nil {
		t.Errorf("without a file: %v, %v", list, err)
	}
	want := nics("eth0 aa pci0000:00/0000:00:03.0", "eth12 bb 04")
	if err := store(path, want); err != nil {
		t.Fatal(err)
	}
	if got, err := load(path); err != nil || !slices.Equal(got, want) {
		t.Errorf("%v, %v; want %v", got, err, want)
	}
	if got := place("/sys/devices/pci0000:00/0000:00:03.0/virtio5"); got != "pci0000:00/0000:00:03.0" {
		t.Errorf("place %s", got)
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(`[{"name": "eth0", "mac": "aa", "bus": "03"}, {"name": "eth1", "mac": "bb"}]`))
	f.Add([]byte(`[{"name": "lo"}]`))
	f.Add([]byte(`[{"name": "eth00"}, {"name": "eth-1"}]`))
	f.Fuzz(func(t *testing.T, b []byte) {
		list, err := parse(b)
		if err != nil {
			return
		}
		named, table := Table(list, nics("eth7 new 9"))
		if len(named) != 1 || len(table) > maxEntries || !strings.HasPrefix(named[0].Name, prefix) {
			t.Errorf("%v became %v, %v", list, named, table)
		}
	})
}
