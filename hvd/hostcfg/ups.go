package hostcfg

// UPS names a UPS at a server of Network UPS Tools (RFC 9271).
type UPS struct {
	// Server is upsd's address, with a port if it isn't 3493.
	Server string `json:"server" example:"\"192.0.2.7\""`
	// Name is the UPS's name there.
	Name string `json:"name" example:"\"ups\""`
	// User and Password log in, so that the server waits for this host before it cuts the power.
	User     string `json:"user,omitempty" example:"\"duet\""`
	Password string `json:"password,omitempty" settings:"secret"`
}

func (u *UPS) check() error { return nil }
