package hostcfg

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

const (
	maxExcluded = 128
	maxKept     = 10000
	maxRateMiB  = 1 << 20
)

// Backup is the content of backup.json: the pair's destination for backups of VMs, and their
// schedule.
type Backup struct {
	// URL is sftp://user@host[:port]/path or s3://host[:port]/bucket[/prefix]. A password or key in
	// it is moved to its own field.
	URL string `json:"url,omitempty" example:"\"sftp://duet@nas.example.org/backups\""`

	// Password or SSHKey, a private key without a passphrase, logs in to an SFTP server.
	Password string `json:"password,omitempty" settings:"secret"`
	SSHKey   string `json:"ssh_key,omitempty" settings:"secret"`
	// HostKey has that server's public keys or SHA256 fingerprints, one a line.
	HostKey string `json:"host_key,omitempty"`

	// AccessKey and SecretKey log in to an S3 server.
	AccessKey string `json:"access_key,omitempty"`
	SecretKey string `json:"secret_key,omitempty" settings:"secret"`
	Region    string `json:"region,omitempty" example:"\"eu-central-1\""`
	PlainHTTP bool   `json:"plain_http,omitempty"` // S3 without TLS
	// CA has PEM certificates that are trusted for S3 in addition to the public authorities.
	CA string `json:"ca,omitempty"`

	// Encrypt are age recipients; the key file of any one can restore. Empty: no encryption.
	Encrypt []string `json:"encrypt,omitempty" example:"[\"age1...\"]"`

	// At are the times of scheduled backups, each daily or on the days given. Empty: no schedule.
	At []string `json:"at,omitempty" example:"[\"02:00\", \"Mon-Fri 12:30\"]"`
	// TimeZone is that of At, and of the days that backups are kept for; empty means UTC.
	TimeZone string `json:"time_zone,omitempty" example:"\"Europe/Berlin\""`
	// Exclude are the VMs that the schedule leaves out.
	Exclude []string `json:"exclude,omitempty" example:"[\"test\"]"`

	// KeepLast is how many of a VM's newest backups are kept, and the others of how many days,
	// weeks and months the newest one is. If all are 0, nothing is pruned.
	KeepLast    int `json:"keep_last,omitempty" example:"3"`
	KeepDaily   int `json:"keep_daily,omitempty" example:"7"`
	KeepWeekly  int `json:"keep_weekly,omitempty" example:"4"`
	KeepMonthly int `json:"keep_monthly,omitempty" example:"12"`

	// NoVerify keeps the schedule from reading its backups back, for destinations that charge for it.
	NoVerify bool `json:"no_verify,omitempty"`

	// RateMiB limits the reading of each backup, in MiB/s; 0 means 100.
	RateMiB int `json:"rate_mib,omitempty" example:"100"`
}

// BackupPath is the backup.json of a host.json. It lies outside that file's directory, all of
// which the VMs' processes may read.
func BackupPath(config string) string {
	return filepath.Join(filepath.Dir(config)+"-secrets", "backup.json")
}

// LoadBackup reads the backup.json of a host.json. Without one, there is no destination.
func LoadBackup(config string) (*Backup, error) { return loadSection(BackupPath(config), ParseBackup) }

// ParseBackup decodes and checks the bytes of a backup.json, except for the content of SSH and age
// keys. Errors are one line, without secrets.
func ParseBackup(text []byte) (*Backup, error) {
	b, err := decodeSection[Backup]("backup", text)
	if err != nil {
		return nil, err
	}
	if b.URL = pasted(b.URL); b.URL == "" {
		if dropEmpty(&b); b != nil {
			return nil, errors.New("backup needs a url: set it, or remove backup as a whole")
		}
		return &Backup{}, nil
	}
	err = cmp.Or(b.checkURL(), b.checkLogin(), checkCA("backup.ca", &b.CA), b.checkTimes(), b.checkExclude(), b.checkNumbers())
	if err != nil {
		return nil, err
	}
	return b, nil
}

// pasted removes what comes along with a value that was copied from a page or a file.
func pasted(s string) string {
	return strings.TrimFunc(s, func(r rune) bool {
		return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) || strings.ContainsRune(`"'<>“”`, r)
	})
}

var (
	scpTarget = regexp.MustCompile(`^([^/:]+@(?:[^@/:\[]+|\[[^\]]+\])):(?:~/|~$)?(.*)$`)
	bucket    = regexp.MustCompile(`^/[A-Za-z0-9][A-Za-z0-9._-]+[A-Za-z0-9](/[^@]*)?$`)
	vmName    = regexp.MustCompile(`^[a-z][a-z0-9-]{0,31}$`)

	errBackupURL = errors.New("backup.url must look like sftp://user@host/path or s3://host/bucket/prefix, " +
		"without ? and #; give a password or key in a setting of its own")
)

// checkURL quotes nothing: where a URL is malformed, any part of it may be a password.
func (b *Backup) checkURL() error {
	if m := scpTarget.FindStringSubmatch(b.URL); m != nil && !strings.Contains(m[2], "@") {
		if b.URL = "sftp://" + m[1] + m[2]; !strings.HasPrefix(m[2], "/") {
			b.URL = "sftp://" + m[1] + "/~/" + m[2]
		}
	}
	u, err := url.Parse(b.URL)
	if err != nil || len(b.URL) > maxURL || strings.ContainsAny(b.URL, "?#") || strings.ContainsFunc(u.Path, unicode.IsControl) {
		return errBackupURL
	}
	u.Host, u.Path, u.RawPath = strings.TrimSuffix(strings.ToLower(u.Host), ":"), path.Clean("/"+u.Path), ""
	if checkServer("", u.Host) != nil {
		return errBackupURL
	}
	user := u.User.Username()
	secret, _ := u.User.Password()
	switch u.Scheme {
	case "sftp", "ssh":
		if user == "" {
			return errors.New("backup.url lacks the user's name: sftp://user@host/path")
		}
		if u.Path == "/" {
			return errors.New("backup.url lacks the folder: sftp://user@host/path, or /~/path below the user's home")
		}
		u.Scheme, u.User, b.Password = "sftp", url.User(user), cmp.Or(secret, b.Password)
	case "s3", "https", "http":
		if !bucket.MatchString(u.Path) {
			return errors.New("backup.url needs the server and then the bucket: s3://host/bucket/prefix")
		}
		b.PlainHTTP = u.Scheme == "http" || u.Scheme == "s3" && b.PlainHTTP
		u.Scheme, u.User, b.AccessKey, b.SecretKey = "s3", nil, cmp.Or(user, b.AccessKey), cmp.Or(secret, b.SecretKey)
	default:
		return errBackupURL
	}
	b.URL = u.String()
	return checkText("the user in backup.url", user)
}

func (b *Backup) checkLogin() error {
	b.Password = strings.TrimRight(strings.TrimPrefix(b.Password, "\ufeff"), "\r\n") // blanks may be part of it
	b.AccessKey, b.SecretKey, b.Region = pasted(b.AccessKey), pasted(b.SecretKey), pasted(b.Region)
	switch {
	case strings.HasPrefix(b.URL, "sftp:") && b.Password == "" && pasted(b.SSHKey) == "":
		return errors.New("backup.url is an SFTP server: set backup.password or backup.ssh_key with it")
	case strings.HasPrefix(b.URL, "s3:") && (b.AccessKey == "" || b.SecretKey == ""):
		return errors.New("backup.url is an S3 server: set backup.access_key and backup.secret_key with it")
	}
	return cmp.Or(checkText("backup.password", b.Password), checkText("backup.access_key", b.AccessKey),
		checkText("backup.secret_key", b.SecretKey), checkText("backup.region", b.Region))
}

func (b *Backup) checkExclude() error {
	names := strings.FieldsFunc(strings.ToLower(strings.Join(b.Exclude, ",")), func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
	slices.Sort(names)
	if b.Exclude = slices.Compact(names); len(b.Exclude) > maxExcluded {
		return fmt.Errorf("backup.exclude has %d names, and may have %d", len(b.Exclude), maxExcluded)
	}
	for _, name := range b.Exclude {
		if !vmName.MatchString(name) {
			return fmt.Errorf("backup.exclude: %.40q can't be the name of a VM", name)
		}
	}
	return nil
}

func (b *Backup) checkNumbers() error {
	check := func(field string, n, limit int) error {
		if n < 0 || n > limit {
			return fmt.Errorf("backup.%s is %d, and must be 1 to %d", field, n, limit)
		}
		return nil
	}
	return cmp.Or(check("keep_last", b.KeepLast, maxKept), check("keep_daily", b.KeepDaily, maxKept),
		check("keep_weekly", b.KeepWeekly, maxKept), check("keep_monthly", b.KeepMonthly, maxKept),
		check("rate_mib", b.RateMiB, maxRateMiB))
}
