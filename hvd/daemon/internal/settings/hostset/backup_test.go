package hostset

import (
	"crypto/ed25519"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"golang.org/x/crypto/ssh"

	"github.com/duet-ft/duet/hvd/hostcfg"
)

const sftpBackup = `{"backup": {"url": "sftp://duet:secret-1@nas/backups", "at": ["02:00"]}}`

func quoted(s string) string {
	b, _ := json.Marshal(s)
	return string(b)
}

func loadBackup(t *testing.T, f Files) hostcfg.Backup {
	t.Helper()
	b, err := hostcfg.LoadBackup(f.Config)
	must(t, err)
	return *b
}

// sshKey returns a private key as its file has it, and its public key.
func sshKey(t *testing.T) (string, ssh.PublicKey) {
	public, private, _ := ed25519.GenerateKey(nil)
	block, err := ssh.MarshalPrivateKey(private, "")
	key, errPublic := ssh.NewPublicKey(public)
	must(t, err, errPublic)
	return string(pem.EncodeToMemory(block)), key
}

func TestBackupIsSharedAndSecret(t *testing.T) {
	fa, fb := newFiles(t, first), newFiles(t, first)
	a, b := open(t, fa, "a"), open(t, fb, "b")
	private, public := sshKey(t)
	line := strings.TrimSpace(string(ssh.MarshalAuthorizedKey(public)))
	//lint:ignore SA1019 Released hosts know only X25519 keys.
	id, err := age.GenerateX25519Identity()
	must(t, err, a.set(`{"Backup": {"URL": " SFTP://duet:secret-1@NAS/backups/\r\n", "secret_key": "secret-2",
		"ssh_key": `+quoted("\ufeff"+strings.ReplaceAll(private, "\n", " "))+`,
		"host_key": `+quoted("# nas:22 SSH-2.0\r\nnas,192.0.2.9 "+line+" root@nas\r\nfingerprint is "+ssh.FingerprintSHA256(public)+".")+`,
		"encrypt": [`+quoted("Public key: "+id.Recipient().String()+"\n")+`], "at": ["sunday 2:00, 14.30"],
		"time_zone": "america/new york", "exclude": ["Web, db", "db"], "keep_daily": 7}}`, facts))
	_, err = b.Adopt(a.Entries(), facts)
	must(t, err)
	want := hostcfg.Backup{
		URL: "sftp://duet@nas/backups", Password: "secret-1", SecretKey: "secret-2", SSHKey: private,
		HostKey: line + "\n" + ssh.FingerprintSHA256(public), Encrypt: []string{id.Recipient().String()},
		At: []string{"Sun 02:00", "14:30"}, TimeZone: "America/New_York", Exclude: []string{"db", "web"}, KeepDaily: 7,
	}
	for _, f := range []Files{fa, fb} {
		if got := loadBackup(t, f); !reflect.DeepEqual(got, want) || readText(f.Config) != first {
			t.Errorf("got %+v beside the host.json %s", got, readText(f.Config))
		}
		// A VM's warden may read this directory: see confine.Process.
		must(t, filepath.WalkDir(filepath.Dir(f.Config), func(path string, _ os.DirEntry, err error) error {
			if text := readText(path); strings.Contains(text, "secret-") || strings.Contains(text, "PRIVATE") {
				t.Errorf("%s has a secret", path)
			}
			return err
		}))
	}
	plan, err := b.Plan([]byte(`{"backup": {"url": "sftp://duet:secret-3@nas/backups"}}`), facts)
	must(t, err)
	for _, p := range []*Plan{nil, &plan} {
		shown := b.Describe(p, facts.Now)
		if text := string(shown.Fields); strings.Contains(text, "secret-") || strings.Contains(text, "PRIVATE") || len(shown.Restart) > 0 ||
			!strings.Contains(text, want.URL) || !slices.Equal(shown.Secrets[:3], []string{"backup.password", "backup.secret_key", "backup.ssh_key"}) {
			t.Errorf("it shows %s and %v; restart %v", text, shown.Secrets, shown.Restart)
		}
	}
	must(t, a.set(`{"backup": null}`, facts))
	if _, err = b.Adopt(a.Entries(), facts); err != nil || !reflect.DeepEqual(loadBackup(t, fb), hostcfg.Backup{}) {
		t.Errorf("something is left: %v", err)
	}
}

func TestBackupChangesDoNotMix(t *testing.T) {
	fa, fb := newFiles(t, first), newFiles(t, first)
	a, b := open(t, fa, "a"), open(t, fb, "b")
	exchange := func() {
		t.Helper()
		_, errA := a.Adopt(b.Entries(), facts)
		_, errB := b.Adopt(a.Entries(), facts)
		must(t, errA, errB)
	}
	must(t, a.set(sftpBackup, facts))
	exchange()
	later := facts
	later.Now = later.Now.Add(time.Hour)
	must(t, a.set(`{"backup": {"url": "sftp://duet@other/backups"}}`, facts), b.set(`{"backup": {"password": "secret-2"}}`, later))
	exchange()
	want := loadBackup(t, fb)
	if want.URL != "sftp://duet@nas/backups" || want.Password != "secret-2" || !maps.Equal(a.Active(), b.Active()) {
		t.Errorf("b has %+v, and a differs in %v", want, b.Active().to(a.Active()))
	}
	must(t, fa.write(hostcfg.BackupPath(fa.Config), []byte(`{"url": "sf`)))
	if exchange(); !reflect.DeepEqual(loadBackup(t, fa), want) || !reflect.DeepEqual(loadBackup(t, fb), want) {
		t.Error("a damaged file isn't replaced by the partner's")
	}
}

func TestBackupRefusals(t *testing.T) {
	s := open(t, newFiles(t, first), "a")
	must(t, s.set(sftpBackup, facts))
	before := s.Wanted()
	private, public := sshKey(t)
	//lint:ignore SA1019 Released hosts know only X25519 keys.
	id, err := age.GenerateX25519Identity()
	must(t, err)
	var many []string
	for i := range 500 {
		many = append(many, fmt.Sprintf("SHA256:%042dA", i))
	}
	for _, c := range [][2]string{
		{`"ulr": ""`, "did you mean url"},
		{`"url": null`, "needs a url"},
		{`"url": "nas/secret-4"`, "must look like"},
		{`"url": "ftp://u:secret-4@nas/b"`, "must look like"},
		{`"url": "sftp://u:se/secret-4@nas/b"`, "must look like"},
		{`"url": "sftp://u:1#secret-4@nas/b"`, "must look like"},
		{`"url": "u@nas:secret-4@nas:/b"`, "must look like"},
		{`"url": "sftp://u:secret-4@nas:99999/b"`, "must look like"},
		{`"url": "sftp://u:1/secret-4@nas/b"`, "lacks the user"},
		{`"url": "sftp://u:secret-4@nas"`, "lacks the folder"},
		{`"url": "s3://bucket"`, "then the bucket"},
		{`"url": "s3://key:/abc/secret-4@s3/b"`, "then the bucket"},
		{`"url": "s3://s3.example.org/bucket"`, "set backup.access_key"},
		{`"password": null`, "backup.password or backup.ssh_key"},
		{`"password": "secret-4\nx"`, "control character"},
		{`"password": 4711`, "text in quotes"},
		{`"ssh_key": ` + quoted(string(ssh.MarshalAuthorizedKey(public))), "not its name or the .pub"},
		{`"ssh_key": ` + quoted(private[:100]+private[140:]), "is damaged"},
		{`"ssh_key": ` + quoted(strings.ReplaceAll(private, "OPENSSH", "ENCRYPTED")), "has a passphrase"},
		{`"ssh_key": "PuTTY-User-Key-File-3: secret-4"`, "PuTTYgen"},
		{`"host_key": ` + quoted(private), "server's public key"},
		{`"host_key": "SHA256:abc"`, "server's public key"},
		{`"ca": "ca.pem"`, "PEM"},
		{`"host_key": ` + quoted(strings.Join(many, " ")), "bytes together"},
		{`"encrypt": [` + quoted(id.Recipient().String()+"\n"+id.String()) + `]`, "that is a secret key"},
		{`"encrypt": ["secret-4"]`, "not an age public key"},
		{`"encrypt": [` + quoted(id.Recipient().String()[:60]) + `]`, "not an age public key"},
		{`"at": "02:00"`, "a list in brackets"},
		{`"at": ["25:00"]`, "isn't a time"},
		{`"at": ["Sonntag 02:00"]`, "isn't a time"},
		{`"time_zone": "local"`, "such as UTC"},
		{`"exclude": ["db*"]`, "name of a VM"},
		{`"keep_weekly": -1`, "must be 1 to"},
		{`"rate_mib": -1`, "must be 1 to"},
	} {
		err := s.set(`{"backup": {`+c[0]+`}}`, facts)
		if err == nil || !strings.Contains(err.Error(), c[1]) || !strings.HasPrefix(err.Error(), "backup") ||
			strings.Contains(err.Error(), "secret-") || strings.Contains(err.Error(), "4711") {
			t.Errorf("%.80s: %v, want %q", c[0], err, c[1])
		}
	}
	if now := s.Wanted(); !maps.Equal(now, before) {
		t.Errorf("changed: %v", before.to(now))
	}
}

// FuzzBackup expects canonical settings to stay as they are, and their URL to have no password.
func FuzzBackup(f *testing.F) {
	f.Add("sftp://me@corp:p%40ss@[2001:db8::9]:2222/a b/", "mon-fri 10pm;02:00", "SHA256:"+strings.Repeat("A", 43)+"=")
	f.Add("https://key:secret@s3.example.org/bucket/x", "", "")
	f.Add("duet@nas:backups", "daily 2.30", "")
	f.Fuzz(func(t *testing.T, url, at, key string) {
		text, _ := json.Marshal(hostcfg.Backup{URL: url, Password: "p", At: []string{at}, HostKey: key})
		b, err := parseBackup(text)
		if err != nil {
			if strings.Contains(err.Error(), "\n") {
				t.Fatalf("%q", err)
			}
			return
		}
		text, _ = json.Marshal(b)
		again, err := parseBackup(text)
		if second, _ := json.Marshal(again); err != nil || string(second) != string(text) {
			t.Fatalf("%s becomes %s: %v", text, second, err)
		}
		server, _, _ := strings.Cut(b.URL[strings.Index(b.URL, "//")+2:], "/")
		if user, _, found := strings.Cut(server, "@"); found && strings.Contains(user, ":") {
			t.Fatalf("%s has a password", b.URL)
		}
	})
}
