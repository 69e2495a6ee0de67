// Command door serves gokrazy's page to the network: with TLS, limits and time-outs, and outside of process 1.
//
// # Place
//
// Supervised by gokrazy's init, which answers only on a Unix socket for root, since the image has no /etc/gokr-pw.txt. It imports
// hvd/connlimit, daemon/login, hostcfg, hostkey and printed.
//
//	port 80  --> a redirect to port 443; with "plain_http" in host.json, as port 443
//	port 443 --> user gokrazy and the host's password --> /run/gokrazy-http.sock
//
// Like gokrazy, it answers only at private addresses of the host.
//
// # Files
//
//	/perm/gokr-pw.txt                          the password; it is read for each request
//	/perm/http-port.txt, /perm/https-port.txt  other ports, as in gokrazy
//	/perm/ssl/gokrazy-web.pem and .key.pem     the owner's certificate, or the same in /etc/ssl; else it shows the one of port 7443
package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"strconv"
	"strings"

	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/hostkey"
	"github.com/duet-ft/duet/hvd/printed"
)

// initSocket is gokrazy.HTTPUnixSocket.
const initSocket = "/run/gokrazy-http.sock"

func main() {
	printed.Keep("door")
	log.SetFlags(0)
	log.Fatal(run())
}

func run() error {
	own, err := ownCertificate()
	if err != nil {
		return fmt.Errorf("no certificate: %w", err)
	}
	plainPort, securePort := port("/perm/http-port.txt", "80"), port("/perm/https-port.txt", "443")
	d := newDoor(config{
		Password: func() string { return textOf("/perm/gokr-pw.txt") },
		Plain: func() bool {
			c, err := hostcfg.Load(hostcfg.DefaultPath)
			return err == nil && c.PlainHTTP
		},
		SecurePort: securePort, Log: log.Printf,
		Dial: func(ctx context.Context) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", initSocket)
		},
	})
	failed := make(chan error)
	for port, cert := range map[string]certificate{plainPort: nil, securePort: givenOr(&own, "/perm/ssl", "/etc/ssl")} {
		l, err := net.Listen("tcp", ":"+port)
		if err != nil {
			return err
		}
		go func() { failed <- d.serve(l, cert) }()
	}
	return <-failed
}

// givenOr returns the owner's certificate, which may change at any time, or else own.
func givenOr(own *tls.Certificate, dirs ...string) certificate {
	return func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		if given, err := hostkey.GivenCertificate(dirs...); err == nil {
			return &given, nil
		}
		return own, nil
	}
}

// ownCertificate is the one that the host's web UI shows, too, unless the owner gave it one.
func ownCertificate() (tls.Certificate, error) {
	key, err := hostkey.Load(hostkey.DefaultPath)
	if err != nil { // a host without a key has to be reached, to be repaired
		key = hostkey.New()
	}
	return hostkey.BrowserCertificate(key)
}

// textOf is the text of a small file; empty if it can't be read.
func textOf(path string) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	b, _ := io.ReadAll(io.LimitReader(f, 1<<10)) // a part of a password fits no login
	return strings.TrimSpace(string(b))
}

// port is the one that a file names, or the usual one.
func port(path, usual string) string {
	text := textOf(path)
	if n, err := strconv.ParseUint(text, 10, 16); err == nil && n > 0 {
		return strconv.FormatUint(n, 10)
	}
	if text != "" {
		log.Printf("%s names no port, so it is %s", path, usual)
	}
	return usual
}
