// Package remotetest starts backup destinations on loopback, which end with the test.
package remotetest

import (
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"golang.org/x/crypto/ssh"
)

// account is the user "daemon", as whom sshd runs in its user namespace. As root, it would need the
// account and the directory that only an installation makes. systemd reports "nobody" as locked.
const account = 1

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Serve calls handle for each connection to the address that it returns, and closes the connection.
func Serve(t testing.TB, handle func(*net.TCPConn)) (address string) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	check(t, err)
	var running sync.WaitGroup
	running.Go(func() {
		for {
			conn, err := l.AcceptTCP()
			if err != nil {
				return
			}
			running.Go(func() {
				defer conn.Close()
				defer context.AfterFunc(t.Context(), func() { conn.Close() })()
				handle(conn)
			})
		}
	})
	t.Cleanup(func() {
		l.Close()
		running.Wait()
	})
	return l.Addr().String()
}

// SFTP is OpenSSH's server, which lets the test's user in with a key of the test.
type SFTP struct {
	URL, Address string
	Dir          string // that the URL names
	SSHKey       string
	HostKeys     []ssh.PublicKey // Ed25519 and ECDSA
}

// StartSFTP needs OpenSSH's sshd on the PATH.
func StartSFTP(t testing.TB) *SFTP { return StartSFTPWith(t, "internal-sftp") }

// StartSFTPWith is StartSFTP with another ForceCommand.
func StartSFTPWith(t testing.TB, command string) *SFTP {
	me, err := user.LookupId(fmt.Sprint(account))
	check(t, err)
	sshd, err := exec.LookPath("sshd")
	if err != nil {
		t.Fatalf("%v: run the test by make test, or by go run ./image/gotest", err)
	}
	dir := t.TempDir()
	write := func(name, text string) string {
		check(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		return filepath.Join(dir, name)
	}
	s := &SFTP{Dir: filepath.Join(dir, "backups")}
	key, public := NewKey(t, false)
	s.SSHKey = key
	config := fmt.Sprintf("AuthorizedKeysFile %q\nAllowUsers %s\n",
		write("authorized", string(ssh.MarshalAuthorizedKey(public))), me.Username) +
		"StrictModes no\nUsePAM no\nAuthenticationMethods publickey\nDisableForwarding yes\nLoginGraceTime 0\n" +
		"Subsystem sftp internal-sftp\nForceCommand " + command + "\n"
	for i := range 2 {
		key, public := NewKey(t, i == 1)
		config += fmt.Sprintf("HostKey %q\n", write(fmt.Sprint("host", i), key))
		s.HostKeys = append(s.HostKeys, public)
	}
	file := write("config", config)
	s.Address = Serve(t, func(conn *net.TCPConn) {
		socket, err := conn.File()
		if err != nil {
			return
		}
		defer socket.Close()
		cmd := exec.CommandContext(t.Context(), sshd, "-i", "-f", file, "-E", filepath.Join(dir, "log"))
		cmd.Stdin, cmd.Stdout = socket, socket
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Cloneflags:  syscall.CLONE_NEWUSER,
			UidMappings: []syscall.SysProcIDMap{{ContainerID: account, HostID: os.Getuid(), Size: 1}},
			GidMappings: []syscall.SysProcIDMap{{ContainerID: account, HostID: os.Getgid(), Size: 1}},
		}
		_ = cmd.Run()
	})
	t.Cleanup(func() {
		if log, _ := os.ReadFile(filepath.Join(dir, "log")); t.Failed() {
			t.Logf("sshd:\n%s", log)
		}
	})
	s.URL = "sftp://" + me.Username + "@" + s.Address + s.Dir
	return s
}

// NewKey returns an SSH key: Ed25519, or ECDSA.
func NewKey(t testing.TB, nist bool) (private string, public ssh.PublicKey) {
	var key any
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if nist {
		key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	}
	check(t, err)
	block, err := ssh.MarshalPrivateKey(key, "")
	check(t, err)
	signer, err := ssh.NewSignerFromKey(key)
	check(t, err)
	return string(pem.EncodeToMemory(block)), signer.PublicKey()
}

// S3 is a server with TLS and the bucket "vms" in memory. It takes any credentials.
type S3 struct {
	URL, Address string
	CA           string
}

// StartS3 passes each request to intercept first, if that isn't nil, which may answer it.
func StartS3(t testing.TB, intercept func(http.ResponseWriter, *http.Request) (answered bool)) *S3 {
	backend := s3mem.New()
	check(t, backend.CreateBucket("vms"))
	s3 := gofakes3.New(backend).Server()
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if intercept == nil || !intercept(w, r) {
			s3.ServeHTTP(w, r)
		}
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	t.Cleanup(server.Close)
	address := server.Listener.Addr().String()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	return &S3{URL: "s3://" + address + "/vms/clinic/pair", Address: address, CA: string(ca)}
}
