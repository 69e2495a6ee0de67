package nocloud

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/duet-ft/duet/hvd/settings"
)

var key = "ssh-ed25519 " + base64.StdEncoding.EncodeToString([]byte("\x00\x00\x00\x0bssh-ed25519\x00\x00\x00\x20"+strings.Repeat("k", 32)))

const network = "version: 2\nethernets:\n  lan:\n    match: {macaddress: '52:54:00:12:34:56'}\n    addresses: [192.0.2.7/24]\n"

var (
	userData = "#cloud-config\nruncmd:\n" + strings.Repeat("  - echo grüß dich\n", 300) // several blocks
	full     = Config{Hostname: "db.example.org", SSHKeys: []string{key + " me@laptop"}, UserData: userData, Network: network}
	wanted   = map[string]string{
		"meta-data":      "instance-id: \"vm-1\"\nlocal-hostname: \"db.example.org\"\npublic-keys:\n  - \"" + key + " me@laptop\"\n",
		"user-data":      userData,
		"network-config": network,
	}
)

func image(t testing.TB, c Config, name string) []byte {
	t.Helper()
	b, err := Image(c, "vm-1", name)
	if err != nil || len(b) != ImageSize {
		t.Fatalf("%d bytes: %v", len(b), err)
	}
	return b
}

// filesOf follows Joliet's descriptor to the files.
func filesOf(image []byte) map[string]string {
	extent := func(record []byte) []byte {
		return image[binary.LittleEndian.Uint32(record[2:])*blockSize:][:binary.LittleEndian.Uint32(record[10:])]
	}
	files := map[string]string{}
	for d := extent(image[17*blockSize+156:]); d[0] != 0; d = d[d[0]:] {
		if d[25]&2 == 0 {
			files[strings.ReplaceAll(string(d[33:][:d[32]]), "\x00", "")] = string(extent(d))
		}
	}
	return files
}

// Hosts of two releases may each make the seed of one running guest, so its bytes mustn't change unnoticed.
func TestImageStaysTheSame(t *testing.T) {
	const want = "17f06a06f6d28b09635a31af76337451d75f7ee8ebd231673d0bd6d01f16f5bb"
	if got := fmt.Sprintf("%x", sha256.Sum256(image(t, full, "db"))); got != want {
		t.Errorf("the image's hash is %s, want %s", got, want)
	}
}

func TestOtherReaders(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "seed.iso")
	if err := os.WriteFile(path, image(t, full, "db"), 0o600); err != nil {
		t.Fatal(err)
	}
	with := func(program string, test func(t *testing.T, run func(...string) string)) {
		t.Run(program, func(t *testing.T) {
			if _, err := exec.LookPath(program); err != nil {
				t.Skipf("%s isn't installed", program)
			}
			test(t, func(args ...string) string {
				out, err := exec.Command(program, args...).Output()
				if err != nil {
					t.Fatalf("%v: %v", args, err)
				}
				return string(out)
			})
		})
	}
	unpacked := func(t *testing.T, to string) {
		for name, want := range wanted {
			if got, err := os.ReadFile(filepath.Join(to, name)); err != nil || string(got) != want {
				t.Errorf("%s has %d bytes, want %d: %v", name, len(got), len(want), err)
			}
		}
		if err := os.Chmod(to, 0o700); err != nil { // it is as read-only as the image
			t.Error(err)
		}
	}
	with("blkid", func(t *testing.T, run func(...string) string) {
		if out := run("-p", "-o", "export", path); !strings.Contains(out, "\nLABEL=CIDATA\n") || !strings.Contains(out, "\nTYPE=iso9660\n") {
			t.Error(out)
		}
	})
	with("isoinfo", func(t *testing.T, run func(...string) string) {
		for name, want := range wanted {
			if run("-J", "-i", path, "-x", "/"+name) != want || run("-i", path, "-x", "/"+string(plain.identifier(name))) != want {
				t.Errorf("%s differs", name)
			}
		}
	})
	with("xorriso", func(t *testing.T, run func(...string) string) {
		run("-return_with", "WARNING", "32", "-osirrox", "on", "-indev", path, "-extract", "/", filepath.Join(dir, "x"))
		unpacked(t, filepath.Join(dir, "x"))
	})
	with("7z", func(t *testing.T, run func(...string) string) {
		if out := run("x", "-o"+filepath.Join(dir, "z"), path); strings.Contains(strings.ToUpper(out), "WARNING") {
			t.Error(out)
		}
		unpacked(t, filepath.Join(dir, "z"))
	})
}

func TestFromWindows(t *testing.T) {
	windows := func(s string) string { return "\ufeff" + strings.ReplaceAll(s, "\n", "\r\n") }
	c := Config{
		Hostname: windows(full.Hostname + "\n"), SSHKeys: []string{windows(full.SSHKeys[0] + "\n")},
		UserData: windows("\n" + userData), Network: windows(network),
	}
	if got := filesOf(image(t, c, "db")); !maps.Equal(got, wanted) {
		t.Errorf("files %q", got)
	}
}

func TestNothingGiven(t *testing.T) {
	for name, line := range map[string]string{
		"db":                           "local-hostname: \"db\"\n",
		"_my VM_":                      "local-hostname: \"my-VM\"\n",
		strings.Repeat("a", 62) + "_b": "local-hostname: \"" + strings.Repeat("a", 62) + "\"\n",
		"":                             "",
	} {
		want := map[string]string{"meta-data": "instance-id: \"vm-1\"\n" + line, "user-data": "#cloud-config\n{}\n"}
		if got := filesOf(image(t, Config{Network: " \r\n"}, name)); !maps.Equal(got, want) {
			t.Errorf("%q: files %q", name, got)
		}
	}
	if doc, err := json.Marshal(Config{}); err != nil || string(doc) != "{}" {
		t.Errorf("JSON %s: %v", doc, err)
	}
	for _, id := range []string{"", "../x", "a\nb"} {
		if _, err := Image(Config{}, id, "db"); err == nil {
			t.Errorf("instance ID %q was taken", id)
		}
	}
}

func TestAsUsersWriteIt(t *testing.T) {
	var c Config
	err := settings.Decode([]byte(`{"hostname": "db", "ssh_keys": ["k"], "user_data": "#!/bin/sh\n", "network": "version: 2"}`), &c)
	if err != nil || !reflect.DeepEqual(c, Config{Hostname: "db", SSHKeys: []string{"k"}, UserData: "#!/bin/sh\n", Network: "version: 2"}) {
		t.Errorf("%+v: %v", c, err)
	}
}

func TestTaken(t *testing.T) {
	for _, c := range []Config{
		{SSHKeys: []string{`from="192.0.2.*",command="echo a b" ` + key + "\tand a comment"}},
		{UserData: "#cloud-config"},
		{UserData: "#cloud-config\n---\na: 1\na: 2\n"},
		{UserData: "#cloud-config-archive\n- content: x\n"},
		{UserData: "## template: jinja\n#cloud-config\n{% if a %}"},
		{UserData: "Content-Type: multipart/mixed; boundary=x\nMIME-Version: 1.0\n"},
		{UserData: "#!" + strings.Repeat("x", MaxBytes-len(`{"user_data":"#!"}`))},
		{SSHKeys: []string{key + " " + strings.Repeat("é", MaxBytes/2-100)}}, // grows most on its way into YAML
		{Network: "network: {config: disabled}"},
		{Network: `{"network": {"version": 1, "config": [{"type": "physical", "mac_address": "52:54:00:12:34:56"}]}}`},
		{Network: "version: 2\nethernets: {a: {macaddress: 52:54:00:ab:34:56}}"},
	} {
		image(t, c, "db")
	}
}

func TestRefused(t *testing.T) {
	keys := func(k string) Config { return Config{SSHKeys: []string{key, k}} }
	for _, test := range []struct {
		c    Config
		want string
	}{
		{Config{Hostname: "a_b"}, `hostname "a_b" is no host name`},
		{Config{Hostname: "a\nb"}, "is no host name"},
		{Config{Hostname: "a..b"}, "is no host name"},
		{Config{Hostname: strings.Repeat("a", 64)}, "up to 63"},
		{keys("-----BEGIN OPENSSH PRIVATE KEY-----\nhunter2"), "key 2 is a private key"},
		{keys("---- BEGIN SSH2 PUBLIC KEY ----\nAAAA"), "ssh-keygen -i"},
		{keys(key + "\n" + key), "isn't one line"},
		{keys(key[:len(key)-4]), "no whole public key"},
		{keys("ssh-rsa" + strings.TrimPrefix(key, "ssh-ed25519")), "no whole public key"},
		{keys(""), "no whole public key"},
		{Config{UserData: "password: hunter2"}, "user_data would be ignored"},
		{Config{UserData: "# cloud-config\n"}, "would be ignored"},
		{Config{UserData: "#cloud-config\na: 1\n\tpassword: hunter2"}, "isn't YAML: line "},
		{Config{UserData: "#cloud-config\npassword: *hunter2"}, "isn't YAML: unknown anchor"},
		{Config{UserData: "#cloud-config\n- hunter2"}, "name: value"},
		{Config{UserData: "\x1f\x8b\x08"}, "don't compress"},
		{Config{UserData: "#!" + strings.Repeat("<", MaxBytes/6)}, "may have 32768"},
		{Config{Network: "# nothing"}, `"version: 2"`},
		{Config{Network: "version: '2'"}, `"version: 2"`},
		{Config{Network: "network: 3"}, `"version: 2"`},
		{Config{Network: strings.ReplaceAll(network, "'", "")}, "MAC address in line 4"},
	} {
		_, err := Image(test.c, "vm-1", "db")
		if line := fmt.Sprint(err); !strings.HasPrefix(line, "cloud_init") || !strings.Contains(line, test.want) ||
			strings.Contains(line, "\n") || strings.Contains(line, "hunter2") {
			t.Errorf("%q, want %q", line, test.want)
		}
	}
}

// What is taken comes back from the YAML as the same text, and what isn't is refused in one line.
func FuzzTextStaysText(f *testing.F) {
	for _, s := range []string{"no", "1e3", "0x10", "null", "2024-01-01", `" \ #: {a} *b &c !d`, "é😀\u2028\ufffe", "\x00", "a: [", "\xff"} {
		f.Add(s, "me", "")
		f.Add("db", s, "")
		f.Add("db", "me", "version: 2\n"+s)
	}
	f.Fuzz(func(t *testing.T, hostname, comment, text string) {
		c := Config{Hostname: hostname, SSHKeys: []string{key + " " + comment}, UserData: "#cloud-config\n" + text, Network: text}
		if err := c.Check(); err != nil {
			if strings.ContainsAny(err.Error(), "\r\n") {
				t.Fatalf("%q", err)
			}
			return
		}
		b := image(t, c, "db")
		var got map[string]any
		err := yaml.Unmarshal([]byte(filesOf(b)["meta-data"]), &got)
		want := map[string]any{"instance-id": "vm-1", "local-hostname": c.tidy().Hostname, "public-keys": []any{c.tidy().SSHKeys[0]}}
		if want["local-hostname"] == "" {
			want["local-hostname"] = "db"
		}
		if err != nil || !reflect.DeepEqual(got, want) || !bytes.Equal(b, image(t, c, "db")) {
			t.Fatalf("%q, want %q: %v", got, want, err)
		}
	})
}
