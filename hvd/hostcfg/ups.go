package hostcfg

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"
)

// upsPort is the TCP port of a NUT server that names none.
const upsPort = 3493

// UPS names a UPS at a server of Network UPS Tools (RFC 9271).
type UPS struct {
	// Server is upsd's address, with a port if it isn't 3493.
	Server string `json:"server" example:"\"192.0.2.7\""`
	// Name is the UPS's name there.
	Name string `json:"name" example:"\"ups\""`
	// User and Password log in, so that the server waits for this host before it cuts the power.
	User     string `json:"user,omitempty" example:"\"duet\""`
	Password string `json:"password,omitempty" settings:"secret"`
	// ShutdownAfterMinutes is the longest time on battery; 0 means until the battery is low.
	ShutdownAfterMinutes int `json:"shutdown_after_minutes,omitempty" example:"5"`
}

var (
	upsName = regexp.MustCompile(`^[A-Za-z0-9._-]{1,64}$`)
	// NUT drops all other characters without a word.
	upsWord = regexp.MustCompile(`^[ -~]{0,255}$`)
)

// Address is Server with its port.
func (u *UPS) Address() string { return net.JoinHostPort(u.hostPort()) }

func (u *UPS) hostPort() (host, port string) {
	host, port, err := net.SplitHostPort(u.Server)
	if err != nil {
		return strings.Trim(u.Server, "[]"), strconv.Itoa(upsPort)
	}
	return host, port
}

func (u *UPS) check() error {
	if u == nil {
		return nil
	}
	u.Server, u.Name, u.User = strings.TrimSpace(u.Server), strings.TrimSpace(u.Name), strings.TrimSpace(u.User)
	host, port := u.hostPort()
	n, err := strconv.ParseUint(port, 10, 16)
	switch {
	case strings.Contains(u.Server+u.Name, "@"):
		return errors.New(`ups: write NUT's "ups@192.0.2.7" as two fields, "name": "ups" and "server": "192.0.2.7"`)
	case err != nil || n == 0 || !isServer(host):
		return fmt.Errorf("ups.server %.60q is neither a name nor an IP address, with an optional port, such as 192.0.2.7", u.Server)
	case !upsName.MatchString(u.Name):
		return fmt.Errorf("ups.name %.60q isn't the name of a UPS: upsc -l %s lists them", u.Name, u.Server)
	case u.ShutdownAfterMinutes < 0 || u.ShutdownAfterMinutes > 24*60:
		return fmt.Errorf("ups.shutdown_after_minutes is %d: give 1 to 1440, or 0 to wait for a low battery", u.ShutdownAfterMinutes)
	case (u.User == "") != (u.Password == ""):
		return errors.New("ups.user and ups.password go together: give both, or neither")
	case !upsWord.MatchString(u.User) || !upsWord.MatchString(u.Password):
		return errors.New("ups.user and ups.password may have up to 255 printable ASCII characters each: NUT takes no others")
	}
	return nil
}
