// Package esxi logs in to an ESXi host, asks it about a VM by the vSphere Web Services API, and
// locates that VM's files under /folder. It changes nothing there.
package esxi

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	volumes     = "/vmfs/volumes/"
	logoutLimit = 3 * time.Second
)

// Transient is an error that a later try may not have.
type Transient struct{ Cause error }

func (t Transient) Error() string { return t.Cause.Error() }
func (t Transient) Unwrap() error { return t.Cause }

// Busy is the answer of a server that limits its clients' requests. ESXi does that with 503, too.
type Busy struct {
	Status     int
	RetryAfter time.Duration // 0 if the server names no time
}

func (b Busy) Error() string {
	return fmt.Sprintf("the server answers %d %s, as it is busy or limits its clients: let other imports and backups that read from it end, and try again",
		b.Status, http.StatusText(b.Status))
}

// IsBusy returns the Busy that an answer stands for, if any.
func IsBusy(a *http.Response) (Busy, bool) {
	b, after := Busy{Status: a.StatusCode}, a.Header.Get("Retry-After")
	if seconds, err := strconv.ParseUint(after, 10, 31); err == nil {
		b.RetryAfter = time.Duration(seconds) * time.Second
	} else if date, err := http.ParseTime(after); err == nil {
		b.RetryAfter = time.Until(date)
	}
	return b, b.Status == http.StatusTooManyRequests || b.Status == http.StatusServiceUnavailable
}

// VM is a session with ESXi about one VM.
type VM struct {
	// Path is that of its .vmx in ESXi's file system.
	Path string
	// Client has the session, and talks only to the server with the confirmed certificate.
	Client *http.Client

	from    api.ESXiSource
	host    string
	service result
	stores  map[string]string // the datastores' names, by their directories in /vmfs/volumes
	id      string
	version string // of its configuration
}

// Open logs in and finds a VM. It refuses one that isn't powered off.
func Open(ctx context.Context, base *http.Transport, from api.ESXiSource) (*VM, error) {
	host, store, file, err := parseURL(from.URL)
	if err != nil {
		return nil, err
	}
	v := &VM{from: from, host: host, stores: map[string]string{}}
	if v.Client, err = pinned(base, from.Fingerprint); err != nil {
		return nil, err
	}
	if err = v.connect(ctx); err == nil {
		err = v.find(ctx, store, file)
	}
	if err != nil {
		v.Close()
		return nil, err
	}
	return v, nil
}

func parseURL(address string) (host, store, file string, err error) {
	if u, err := url.Parse(strings.TrimSpace(address)); err == nil {
		if u.User != nil {
			return "", "", "", errors.New("give the user and the password for ESXi separately, not in the URL")
		}
		file, ok := strings.CutPrefix(path.Clean(u.Path), "/folder/")
		store := u.Query().Get("dsName")
		if ok && u.Scheme == "https" && u.Hostname() != "" && store != "" && strings.EqualFold(path.Ext(file), ".vmx") {
			return u.Host, store, file, nil
		}
	}
	return "", "", "", errors.New("expected the URL of a .vmx, such as https://esxi.example/folder/db/db.vmx?dsName=datastore1")
}

// pinned returns a client whose handshake fails with any other certificate, so before any request.
func pinned(base *http.Transport, fingerprint string) (*http.Client, error) {
	want, err := hex.DecodeString(strings.Join(strings.Fields(strings.ReplaceAll(fingerprint, ":", "")), ""))
	if err != nil || len(want) != 0 && len(want) != sha256.Size {
		return nil, errors.New("expected the SHA-256 fingerprint of ESXi's certificate: 64 hex digits, with or without colons")
	}
	t := base.Clone()
	t.ForceAttemptHTTP2, t.TLSNextProto = false, nil // HTTP/2 would retry on a connection that is dead
	t.TLSClientConfig = &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(s tls.ConnectionState) error {
		sum := sha256.Sum256(s.PeerCertificates[0].Raw)
		switch has := strings.ReplaceAll(fmt.Sprintf("% X", sum), " ", ":"); {
		case len(want) == 0:
			return &api.Error{Status: http.StatusConflict, HostKey: has, Line: "confirm the fingerprint of ESXi's certificate: " + has}
		case sum != [sha256.Size]byte(want):
			return api.Refusef(http.StatusConflict, api.ReasonInvalid, "the server's certificate isn't the confirmed one: its fingerprint is %s", has)
		}
		return nil
	}}
	jar, err := cookiejar.New(nil)
	// A redirect could lead to plain HTTP, where no certificate is checked.
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &http.Client{Transport: t, Jar: jar, CheckRedirect: stay}, err
}

func (v *VM) connect(ctx context.Context) error {
	service, err := v.call(ctx, "RetrieveServiceContent", ref("_this", "ServiceInstance", "ServiceInstance"))
	if err != nil {
		return err
	}
	if service.APIType != "HostAgent" {
		return errors.New("this server is no ESXi host: in place of vCenter, give the host that has the VM")
	}
	v.service = service
	return v.login(ctx)
}

func (v *VM) login(ctx context.Context) error {
	if v.from.User == "" || v.from.Password == "" { // a try would count towards ESXi's lockout
		return errors.New("give a user and a password for ESXi")
	}
	_, err := v.call(ctx, "Login", ref("_this", "SessionManager", v.service.Sessions)+
		element("userName", v.from.User)+element("password", v.from.Password))
	if f, ok := errors.AsType[*fault](err); ok { // its text may quote the request
		return fmt.Errorf("ESXi refuses the login (%.40s): check the user and the password", f.Detail.Kind.Type)
	}
	return err
}

func (v *VM) find(ctx context.Context, store, file string) error {
	center, err := v.properties(ctx, "Datacenter", "ha-datacenter", "datastore")
	if err != nil {
		return err
	}
	var names []string
	for _, id := range center["datastore"].Refs {
		p, err := v.properties(ctx, "Datastore", id, "summary.name", "summary.url")
		if err != nil {
			return err
		}
		name := p["summary.name"].Text
		v.stores[name], v.stores[path.Base(p["summary.url"].Text)], names = name, name, append(names, name)
	}
	plain, _ := url.PathUnescape(store) // the links of ESXi's own pages escape it twice
	name := cmp.Or(v.stores[store], v.stores[plain])
	if name == "" {
		return fmt.Errorf("ESXi has no datastore %.80q, only %q", store, names)
	}
	place := "[" + name + "] " + file
	found, err := v.call(ctx, "FindByDatastorePath", ref("_this", "SearchIndex", v.service.Index)+
		ref("datacenter", "Datacenter", "ha-datacenter")+element("path", place))
	if err != nil {
		return err
	}
	if found.Text == "" { // so nobody can tell whether it runs
		return fmt.Errorf("no VM %.200q is registered on this ESXi host: check the URL, or give the host that has the VM", place)
	}
	v.id, v.Path = found.Text, volumes+name+"/"+file
	return v.Check(ctx)
}

// ErrChanged says that the parts of a VM that were read may not belong together.
var ErrChanged = errors.New("the VM was started or changed on ESXi during the import")

// Check fails unless the VM is powered off, and configured as at first. It renews an ended session.
func (v *VM) Check(ctx context.Context) error {
	const power, version = "runtime.powerState", "config.changeVersion"
	p, err := v.properties(ctx, "VirtualMachine", v.id, power, version)
	if errors.Is(err, errNoSession) {
		if err = v.login(ctx); err == nil {
			p, err = v.properties(ctx, "VirtualMachine", v.id, power, version)
		}
	}
	v.version = cmp.Or(v.version, p[version].Text)
	switch state := p[power].Text; {
	case err != nil:
		return err
	case state == "poweredOn":
		return errors.New("the VM is running on ESXi: shut it down there, and leave it off")
	case state != "poweredOff":
		return fmt.Errorf("the VM's state on ESXi is %.40q: shut it down there, and leave it off", state)
	case p[version].Text != v.version:
		return ErrChanged
	}
	return nil
}

// URL locates a file by its path in ESXi's file system.
func (v *VM) URL(name string) (*url.URL, error) {
	dir, file, _ := strings.Cut(strings.TrimPrefix(path.Clean(name), volumes), "/")
	if v.stores[dir] == "" {
		return nil, fmt.Errorf("%.200q is on no datastore of this ESXi host", name)
	}
	query := url.Values{"dcPath": {"ha-datacenter"}, "dsName": {v.stores[dir]}}.Encode()
	return &url.URL{Scheme: "https", Host: v.host, Path: "/folder/" + file, RawQuery: strings.ReplaceAll(query, "+", "%20")}, nil
}

// Close logs out, since ESXi allows only so many sessions.
func (v *VM) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), logoutLimit)
	defer cancel()
	if v.service.Sessions != "" {
		_, _ = v.call(ctx, "Logout", ref("_this", "SessionManager", v.service.Sessions)) // else it expires
	}
	v.Client.CloseIdleConnections()
}
