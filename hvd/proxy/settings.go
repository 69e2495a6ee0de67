package proxy

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/duet-ft/duet/hvd/settings"
)

const (
	maxText   = 255 // bytes
	maxBypass = 32
)

// Settings is the content of proxy.json: the HTTP proxy for alerts, updates, imports and S3.
type Settings struct {
	// URL is the proxy's address. A login in it is moved to the fields for that.
	URL string `json:"url,omitempty" example:"\"http://192.0.2.8:3128\""`
	// User and Password are for Basic authentication.
	User     string `json:"user,omitempty" example:"\"duet\""`
	Password string `json:"password,omitempty" settings:"secret"`
	// Bypass are domains, addresses and networks that are reached directly, as the LAN is.
	Bypass []string `json:"bypass,omitempty" example:"[\"example.org\"]"`
}

// Path is the proxy.json beside a host.json.
func Path(config string) string { return filepath.Join(filepath.Dir(config), "proxy.json") }

// Load reads the proxy.json beside a host.json. Without one, there is no proxy.
func Load(config string) (*Settings, error) {
	b, err := os.ReadFile(Path(config))
	if errors.Is(err, fs.ErrNotExist) {
		return &Settings{}, nil
	}
	if err != nil {
		return nil, err
	}
	return Parse(b)
}

// Parse decodes and checks a proxy.json. Errors don't quote the URL, which may have a password.
func Parse(b []byte) (*Settings, error) {
	s := &Settings{}
	if err := settings.Decode(b, s); err != nil {
		return nil, err
	}
	s.URL, s.User = strings.TrimSpace(s.URL), strings.TrimSpace(s.User)
	if s.URL+s.User+s.Password == "" && len(s.Bypass) == 0 {
		return s, nil
	}
	return s, cmp.Or(s.checkURL(), s.checkBypass())
}

var domain = regexp.MustCompile(`^(\*?\.)?[\w-]+(\.[\w-]+)*$`)

func isHost(s string) bool {
	a, err := netip.ParseAddr(s)
	return len(s) <= maxText && (err == nil && a.Zone() == "" || domain.MatchString(s))
}

func (s *Settings) checkURL() error {
	if s.URL == "" {
		return errors.New("proxy.url is missing: set it, or remove proxy as a whole")
	}
	if !strings.Contains(s.URL, "://") {
		s.URL = "http://" + s.URL
	}
	u, err := url.Parse(s.URL)
	if err != nil || u.Scheme != "http" || !isHost(u.Hostname()) || strings.Trim(u.Path, "/")+u.RawQuery+u.Fragment != "" {
		return errors.New("proxy.url must be like http://192.0.2.8:3128, also for HTTPS; PAC files aren't read, and a password belongs in proxy.password")
	}
	if port, err := strconv.ParseUint(u.Port(), 10, 16); err != nil || port == 0 {
		return errors.New("proxy.url needs the proxy's port, as in http://192.0.2.8:3128")
	}
	password, _ := u.User.Password()
	s.URL, s.User, s.Password = "http://"+u.Host, cmp.Or(u.User.Username(), s.User), cmp.Or(password, s.Password)
	switch {
	case (s.User == "") != (s.Password == ""):
		return errors.New("proxy.user and proxy.password go together: give both, or neither")
	case max(len(s.URL), len(s.User), len(s.Password)) > maxText:
		return fmt.Errorf("proxy.url, proxy.user and proxy.password may have %d bytes each", maxText)
	}
	return nil
}

func (s *Settings) checkBypass() error {
	if len(s.Bypass) > maxBypass {
		return fmt.Errorf("proxy.bypass has %d entries, and may have %d", len(s.Bypass), maxBypass)
	}
	for i, entry := range s.Bypass {
		s.Bypass[i] = settings.WithPrefixLengths(strings.TrimSpace(entry))
		if _, err := netip.ParsePrefix(s.Bypass[i]); err != nil && !isHost(s.Bypass[i]) {
			return fmt.Errorf("proxy.bypass: %.60q is no domain, address or network, such as example.org or 192.0.2.0/24", entry)
		}
	}
	return nil
}
