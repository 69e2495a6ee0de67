package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/spf13/pflag"
)

// scope says which host a command goes to.
type scope int

const (
	anyHost      scope = iota // whichever answers; reads go on at the other one if it dies
	bothHosts                 // the same, and the command changes hosts by itself
	vmHost                    // as anyHost, but a released script means DUET_HOST: see env.literal
	oneHost                   // HOST, which a login with two hosts needs; never the other one
	firstHost                 // as oneHost, but HOST may be left out: for commands that only show
	relayed                   // HOST, through the other one if need be; without HOST as oneHost
	relayedAny                // as relayed, but without HOST as anyHost
	local                     // none
	unlessFolder              // as anyHost, but none if the command has its last argument, a FOLDER
)

// target is the hosts that a command line is for.
type target struct {
	saved   *savedLogin // nil: flags or the environment give the hosts
	hosts   []*member   // one or two, the preferred one first
	pinned  bool        // the user has chosen hosts[0]
	timeout time.Duration
	notes   io.Writer
	clients map[[2]string]*api.Client // by address and fingerprint

	chosen   *member // where the command goes
	fellOver bool    // that isn't the preferred host
	alone    bool    // it has no session with its partner
}

// member is one host of a pair.
type member struct {
	Name        string   `json:"name"`
	Fingerprint string   `json:"fingerprint"`
	Address     string   `json:"address,omitempty"` // as the user gave it
	Told        []string `json:"told,omitempty"`    // its addresses, as its partner last told them
	Last        string   `json:"last,omitempty"`    // where it last answered
	// PartnerAt is from duet login --partner. With it, the hosts' own addresses may be strangers'
	// on this computer's network, so only the given ones are dialled.
	PartnerAt string `json:"partner_at,omitempty"`

	token string
}

// addresses are where the host may be, the most likely one first.
func (m *member) addresses() (list []string) {
	if m.PartnerAt != "" {
		return []string{m.Address}
	}
	for _, a := range slices.Concat([]string{m.Last}, m.Told, []string{m.Address}) {
		if a != "" && !slices.Contains(list, a) {
			list = append(list, a)
		}
	}
	return list
}

// placePartner gives m's partner, which may be nil, the address from duet login --partner.
func (m *member) placePartner(partner *member) {
	if partner != nil && m.PartnerAt != "" {
		partner.Address, partner.PartnerAt = m.PartnerAt, m.Address
	}
}

func targetFlags(f *pflag.FlagSet) {
	f.String("login", "", "use the saved login with this `NAME` (DUET_LOGIN)")
	f.String("host", "", "connect to the host at this `ADDRESS`, or to the login's host with that name (DUET_HOST)")
	f.String("token", "", "the host's `TOKEN`, or a user's (DUET_TOKEN)")
	f.String("fingerprint", "", "the host key's fingerprint, in `HEX` (DUET_FINGERPRINT)")
	f.String("peer", "", "the other host's `ADDRESS` (DUET_PEER)")
	f.String("peer-token", "", "its `TOKEN`, if that differs (DUET_PEER_TOKEN)")
	f.String("peer-fingerprint", "", "its fingerprint, in `HEX` (DUET_PEER_FINGERPRINT)")
}

// setting is a global flag's value, or else the environment's. --login overrides the environment.
func (e env) setting(flag string) string {
	if e.flags.Changed(flag) || e.flags.Changed("login") {
		return e.text(flag)
	}
	return os.Getenv("DUET_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_")))
}

// findTarget finds the hosts in the flags, the environment or the saved logins. It asks no host.
func findTarget(e env) (*target, error) {
	address, token := e.setting("host"), e.setting("token")
	if address != "" && token != "" && !e.flags.Changed("login") {
		return givenTarget(e)
	}
	saved, err := chooseLogin(e.setting("login"))
	if address == "" && err != nil {
		return nil, err
	}
	at := 0
	if address != "" {
		if at = saved.index(address); at < 0 && e.flags.Changed("login") {
			return nil, cmp.Or(err, fmt.Errorf("%w: that login has no host %.40q", errUsage, address))
		} else if at < 0 {
			return givenTarget(e)
		}
	}
	t := saved.target(e, cmp.Or(token, saved.Token))
	t.hosts[0], t.hosts[at], t.pinned = t.hosts[at], t.hosts[0], address != ""
	return t, nil
}

// givenTarget is the hosts that flags or the environment give.
func givenTarget(e env) (*target, error) {
	t := &target{pinned: true, timeout: e.timeout, notes: e.notes}
	for _, flag := range [][3]string{{"host", "token", "fingerprint"}, {"peer", "peer-token", "peer-fingerprint"}} {
		m := &member{Address: e.setting(flag[0]), token: e.setting(flag[1])}
		if m.Address == "" {
			break
		}
		var err error
		if m.Fingerprint, err = parseFingerprint(e.setting(flag[2])); err != nil {
			return nil, err
		}
		if t.hosts = append(t.hosts, m); m.token == "" {
			if t.hosts[0].Fingerprint != "" && m.Fingerprint == "" {
				return nil, fmt.Errorf("%w: whoever answers as the peer would get the host's token: give --peer-fingerprint, or a --peer-token", errUsage)
			}
			m.token = t.hosts[0].token
		}
	}
	return t, nil
}

// parseFingerprint takes one with colons or spaces, or none.
func parseFingerprint(text string) (string, error) {
	text = strings.ToLower(strings.Join(strings.Fields(strings.ReplaceAll(text, ":", "")), ""))
	if b, err := hex.DecodeString(text); err != nil || len(b) != 0 && len(b) != sha256.Size {
		return "", fmt.Errorf("%w: the fingerprint must be %d hex digits, as in the line fingerprint of the host's screen",
			errUsage, 2*sha256.Size)
	}
	return text, nil
}

// client returns the client for a host at one of its addresses.
func (t *target) client(m *member, address string) *api.Client {
	key := [2]string{address, m.Fingerprint + m.token}
	if t.clients == nil {
		t.clients = map[[2]string]*api.Client{}
	}
	if t.clients[key] == nil {
		t.clients[key] = api.Dial(api.Config{Address: address, Token: m.token, Fingerprint: m.Fingerprint})
	}
	return t.clients[key]
}

// other returns the host that isn't m, or nil.
func (t *target) other(m *member) *member {
	if i := slices.IndexFunc(t.hosts, func(o *member) bool { return o != m }); i >= 0 {
		return t.hosts[i]
	}
	return nil
}

// partnerClient returns a client for the host that isn't m, or nil.
func (t *target) partnerClient(m *member) *api.Client {
	if o := t.other(m); o != nil && len(o.addresses()) > 0 {
		return t.client(o, o.addresses()[0])
	}
	return nil
}

func (t *target) close() {
	if t == nil {
		return
	}
	for _, c := range t.clients {
		c.Close()
	}
}

// names returns the hosts' names. Only a login knows them without asking.
func (t *target) names(ctx context.Context) (names []string) {
	if t.saved == nil {
		c, _ := t.race(ctx, t.hosts[0], true) // without an answer there are no names
		return slices.DeleteFunc([]string{c.status.Host.Name, c.status.Host.Peer}, func(s string) bool { return s == "" })
	}
	for _, m := range t.hosts {
		names = append(names, m.Name)
	}
	return names
}

// lookUp reports whether one of the hosts has that name, and returns it if it can be addressed.
// It asks the hosts about a name that it doesn't know.
func (t *target) lookUp(ctx context.Context, name string) (m *member, exists bool, err error) {
	find := func() *member {
		if i := slices.IndexFunc(t.hosts, func(m *member) bool { return m.Name == name }); i >= 0 {
			return t.hosts[i]
		}
		return nil
	}
	if m = find(); m != nil {
		return m, true, nil
	}
	c, err := t.race(ctx, t.hosts[0], true)
	m = find()
	return m, m != nil || c.status.Host.Peer == name, cmp.Or(err, c.err)
}

// named reaches the host with that name, and no other.
func (t *target) named(ctx context.Context, name string) (contact, error) {
	m, _, err := t.lookUp(ctx, name)
	if m == nil {
		return contact{}, cmp.Or(err, fmt.Errorf("the address of host %s isn't known: use duet login, or give --peer", name))
	}
	c, err := t.race(ctx, m, false)
	if is := c.status.Host.Name; is != "" && is != name {
		return contact{}, fmt.Errorf("the host at %s is %s, and not %s", c.address, is, name)
	}
	return c, err
}

// takeHost moves the HOST argument, if it is given, from e.args to e.host. Where the word could
// also be the next argument, it is HOST if a host has that name.
func (c command) takeHost(ctx context.Context, e *env) error {
	at := slices.Index(strings.Fields(c.args), "[HOST]")
	if at < 0 || len(e.args) <= max(at, c.least()) {
		return nil
	}
	name, certain := strings.ToLower(strings.TrimSpace(e.args[at])), !c.takes(len(e.args)+1)
	fixed := slices.Contains(kindsAt(strings.Fields(c.args), at), name)
	if !certain && (fixed || strings.ContainsAny(name, "./=")) {
		return nil
	}
	switch _, exists, err := e.target.lookUp(ctx, name); {
	case exists:
		e.host, e.args = name, slices.Delete(slices.Clone(e.args), at, at+1)
	case certain && err != nil:
		return err
	case certain:
		return e.misuse("there is no host %.40q%s", name, strings.TrimSuffix(", but "+listed(e.target.names(ctx)), ", but "))
	}
	return nil
}

// literal reports whether a released script may have run this command: it names its host by
// --host or DUET_HOST, and reads the output. Such a script keeps what it got then.
func (e env) literal() bool { return e.target.saved == nil && !terminal(e.out) }

// guessed reports whether the user hasn't said which of two hosts is meant.
func (e env) guessed() bool { return e.host == "" && !e.target.pinned && len(e.target.hosts) > 1 }

// connect returns e with the clients that the command's scope asks for.
func (c command) connect(ctx context.Context, e env) (_ env, err error) {
	if e.target, err = findTarget(e); err != nil {
		return e, err
	}
	if err := c.takeHost(ctx, &e); err != nil {
		return e, err
	}
	t, s := e.target, c.scope
	switch {
	case s == relayed && e.host == "", s == vmHost && e.literal():
		s = oneHost
	case s == relayedAny:
		s = relayed
	}
	either, first := s != oneHost && s != firstHost, t.hosts[0]
	var reached contact
	switch {
	case !either && e.host != "":
		reached, err = t.named(ctx, e.host)
	case t.saved == nil && (!either || len(t.hosts) == 1):
		reached = contact{host: first, client: t.client(first, first.Address)}
	case s == oneHost && e.guessed():
		_, _ = t.race(ctx, first, true) // they may be no pair any more
		if e.guessed() {
			break
		}
		fallthrough
	default:
		if first = t.hosts[0]; e.host != "" {
			m, _, _ := t.lookUp(ctx, e.host) // takeHost has found the name
			first = cmp.Or(m, first)
		}
		reached, err = t.race(ctx, first, either)
	}
	switch {
	case s == oneHost && e.guessed():
		return e, e.misuse("HOST is missing, and is one of %s", listed(t.names(ctx)))
	case err != nil && !either && e.guessed():
		return e, fmt.Errorf("%w; for host %s: duet %s %[2]s", err, t.hosts[1].Name, c.name)
	case err != nil:
		return e, err
	case !either && e.guessed() && len(e.args) == 0:
		e.note("this is host %s; for host %s: duet %s %[2]s", reached.host.Name, t.other(reached.host).Name, c.name)
	}
	if t.fellOver = either && reached.host != first; t.fellOver && t.pinned {
		e.note("host %s doesn't answer, so this goes to %s", cmp.Or(first.Name, first.Address), cmp.Or(reached.host.Name, reached.address))
	}
	e.use(reached)
	if either && s != bothHosts && e.peer != nil {
		e.client = e.client.Through(&route{target: t, reader: reached})
	}
	return e, nil
}

// use has the command go to a host that has answered.
func (e *env) use(c contact) {
	t := e.target
	t.chosen, t.alone = c.host, c.status.Host.Peer != "" && c.status.Host.Session != "ok"
	e.client, e.peer = c.client, t.partnerClient(c.host)
}

// peerLimit is how long to wait for the other host, which may be dead.
func (e env) peerLimit() time.Duration {
	if e.target.alone {
		return min(e.timeout, silentAfter)
	}
	return min(e.timeout, hostLimit)
}
