package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// patchOf is the patch that a command line makes for a definition, or the error.
func patchOf(t *testing.T, definition string, args ...string) string {
	t.Helper()
	var now object
	if err := json.Unmarshal([]byte(definition), &now); err != nil {
		t.Fatal(err)
	}
	c, err := parseChanges(args)
	if err == nil {
		now, err = c.patch(now)
	}
	if err != nil {
		return err.Error()
	}
	text, _ := json.Marshal(now)
	return string(text)
}

func TestChanges(t *testing.T) {
	const one, three = `{"mac": "a"}`, `{"mac": "a", "mtu": 1400, "more_nics": [{"mac": "b", "vlan": 2, "later": 1}, {"mac": "c"}], "cloud_init": {}}`
	for _, c := range []struct{ now, args, want string }{
		{one, "boot=firmware VLAN=020 mtu=", `{"boot":"firmware","mtu":null,"vlan":20}`},
		{one, "nic=vlan=20,MAC=x, mtu=9000", `{"mac":"x","mtu":9000,"vlan":20}`},
		{one, "nic3=mtu=9000,vlan= nic2=new", `{"more_nics":[{},{"mtu":9000}]}`},
		{one, `more_nics=[{"vlan":3}] cloud_init={}`, `{"cloud_init":{},"more_nics":[{"vlan":3}]}`},
		{three, "nic2=vlan=,mtu=9000", `{"more_nics":[{"later":1,"mac":"b","mtu":9000},{"mac":"c"}]}`},
		{three, "nic2= nic3=vlan=5 nic4=new", `{"more_nics":[{"mac":"c","vlan":5},{}]}`},
		{three, "nic1=", `{"mac":"b","more_nics":[{"mac":"c"}],"mtu":null,"vlan":2}`},
		{three, "nic2=disconnected=yes", `{"more_nics":[{"disconnected":true,"later":1,"mac":"b","vlan":2},{"mac":"c"}]}`},
		{`{"disconnected": true, "more_nics": [{"mac": "b"}]}`, "nic1=", `{"disconnected":null,"mac":"b","more_nics":[],"mtu":null,"vlan":null}`},
		{one, "nic=", "keeps one network card"},
		{one, "nic2=", "no such network card"},
		{one, "nic3=new", "next network card is nic2"},
		{three, "nic2=new", "nic4=new adds one"},
		{one, "nic2=30", "such as nic2=vlan=30,mtu=9000"},
		{one, "nic2=vlan=1,vlan=2", "vlan is given twice"},
		{one, "nic=vlan=1 nic1=mtu=1400", "nic1 is given twice"},
		{one, "vlan=1 nic=vlan=2", "both about the first network card"},
		{one, "nic2", "expected FIELD=VALUE"},
		{one, "router=yes addresses=192.0.2.20,2001:db8::/64", `{"addresses":["192.0.2.20","2001:db8::/64"],"router":true}`},
		{one, "start_after=db,dns, Start.Delay=30s start_timeout= up_port=5432", `{"start":{"after":["db","dns"],"delay":"30s","timeout":null},"up_port":5432}`},
		{one, `start_after=["db"] restart_hung=2m`, `{"restart_hung":"2m","start":{"after":["db"]}}`},
		{one, `start={"delay":"1s"}`, `{"start":{"delay":"1s"}}`},
		{one, "start= start_delay=1s", "give start= or its single fields, not both"},
		{one, "start_delay=1s start.delay=2s", "start.delay is given twice"},
		{one, "no_freeze=On router=FALSE rtc=1 cid=7 later=1", `{"cid":7,"later":"1","no_freeze":true,"router":false,"rtc":"1"}`},
		{one, "no_freeze=maybe", "expected yes or no"},
		{one, "cloud_init.user_data=#cloud-config", `{"cloud_init":{"user_data":"#cloud-config"}}`},
		{three, "cloud_init.user_data=", `{"cloud_init":{"user_data":null}}`},
		{one, "boot=BIOS start_after=DB", `{"boot":"bios","start":{"after":["db"]}}`},
		{one, "hostname=", `{}`},
		{three, "hostname=", `{"cloud_init":{"hostname":null}}`},
		{three, "cloud_init= hostname=", `{"cloud_init":null}`},
		{
			`{"cloud_init": {"hostname": "x", "ssh_keys": ["k"], "address": "192.0.2.20/24"}}`, "cloud_init= hostname=db",
			`{"cloud_init":{"address":null,"hostname":"db","ssh_keys":null}}`,
		},
	} {
		if got := patchOf(t, c.now, strings.Fields(c.args)...); got != c.want && (c.want[0] == '{' || !strings.Contains(got, c.want)) {
			t.Errorf("%s: %s, want %s", c.args, got, c.want)
		}
	}
}

// TestCloudFiles gives files as editors save them.
func TestCloudFiles(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	for _, c := range []struct{ field, content, want string }{
		{"ssh_keys", "\ufeff# mine\r\n\r\n  ssh-a A me \r\n\ufeffssh-b B", `["ssh-a A me","ssh-b B"]`},
		{"ssh_keys", "\xff\xfek\x00 \x00\xfc\x00\r\x00\n\x00", `["k ü"]`},
		{"user_data", "\xfe\xff\x00#\x00!\x00\r\x00\n", `"#!\n"`},
		{"network", "a\x00:\x00", `"a:"`},
		{"hostname", "db\r\n", `"db"`},
		{"ssh_keys", "# none\n", "there is no key in it"},
		{"ssh_keys", "-----BEGIN OPENSSH PRIVATE KEY-----\n", "that is a private key"},
		{"user_data", "\x1f\x8b\x08\x00", "isn't text"},
		{"user_data", "\r\n", "is empty"},
	} {
		if err := os.WriteFile(filepath.Join(home, "file"), []byte(c.content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := patchOf(t, "{}", c.field+"=@~/file"); !strings.Contains(got, c.want) {
			t.Errorf("%s of %q: %s, want %s", c.field, c.content, got, c.want)
		}
	}
	for arg, want := range map[string]string{"network=" + home + "/file": "has an @ before its name", "network=@" + home + "/none": "no such file"} {
		if got := patchOf(t, "{}", arg); !strings.Contains(got, want) {
			t.Errorf("%s: %s", arg, got)
		}
	}
}

func TestNamesOfMemory(t *testing.T) {
	for _, typed := range []string{"memory=4G", "RAM=4G", "memory_mib=4G"} {
		if patch := patchOf(t, "{}", typed); patch != `{"memory_mib":"4G"}` {
			t.Errorf("%s: %s", typed, patch)
		}
	}
}
