package remote

import (
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/internal/backuptest"
	"github.com/duet-ft/duet/hvd/internal/remotetest"
	"github.com/pkg/sftp"
	"golang.org/x/crypto/ssh"
)

func TestHostKeys(t *testing.T) {
	s := remotetest.StartSFTP(t)
	c := sftpConfig(s)
	stranger, unknown := remotetest.NewKey(t, false)
	for _, c.HostKey = range []string{"", ssh.FingerprintSHA256(unknown)} {
		_, err := Open(t.Context(), c)
		e, ok := errors.AsType[*HostKeyError](err)
		if !ok || e.Changed != (c.HostKey != "") || !strings.Contains(err.Error(), ssh.FingerprintSHA256(s.HostKeys[0])) ||
			!strings.Contains(err.Error(), "backup.host_key") {
			t.Errorf("%q: %v", c.HostKey, err)
		}
	}
	// The pinned key isn't the one that the server shows first.
	c.HostKey += "\n" + ssh.FingerprintSHA256(s.HostKeys[1])
	connect(t, c)
	c.SSHKey = stranger
	if _, err := Open(t.Context(), c); err == nil || !strings.Contains(err.Error(), "backup.ssh_key") {
		t.Error(err)
	}
}

// fullDisk answers as OpenSSH does when a disk's file doesn't fit.
type fullDisk struct {
	sftp.FileCmder
	sftp.FileWriter
	full atomic.Bool
}

func (d *fullDisk) StatVFS(*sftp.Request) (*sftp.StatVFS, error) {
	return &sftp.StatVFS{Frsize: 4096}, nil
}
func (d *fullDisk) WriteAt([]byte, int64) (int, error) { return 0, sftp.ErrSSHFxFailure }

func (d *fullDisk) Filewrite(r *sftp.Request) (io.WriterAt, error) {
	w, err := d.FileWriter.Filewrite(r)
	if d.full.Load() && strings.HasSuffix(r.Filepath, ".qcow2") {
		w = d
	}
	return w, err
}

// passwordServer is in memory, since OpenSSH knows only the passwords of the system's users.
func passwordServer(t *testing.T, config *ssh.ServerConfig) (Config, *fullDisk) {
	private, public := remotetest.NewKey(t, false)
	config.AddHostKey(must(ssh.ParsePrivateKey([]byte(private))))
	handlers := sftp.InMemHandler()
	disk := &fullDisk{FileCmder: handlers.FileCmd, FileWriter: handlers.FilePut}
	handlers.FileCmd, handlers.FilePut = disk, disk
	address := remotetest.Serve(t, func(conn *net.TCPConn) {
		_, channels, requests, err := ssh.NewServerConn(conn, config)
		if err != nil {
			return
		}
		go ssh.DiscardRequests(requests)
		for c := range channels {
			if channel, requests, err := c.Accept(); err == nil {
				if r := <-requests; r != nil && r.Reply(true, nil) == nil {
					_ = sftp.NewRequestServer(channel, handlers).Serve()
				}
			}
		}
	})
	return Config{URL: "sftp://me@" + address + "/~/vms", Password: "hunter2", HostKey: ssh.FingerprintSHA256(public)}, disk
}

func TestPassword(t *testing.T) {
	var heard atomic.Int32
	check := func(password string) (*ssh.Permissions, error) {
		if heard.Add(1); password != "hunter2" {
			return nil, errors.New("wrong")
		}
		return nil, nil
	}
	for _, config := range []*ssh.ServerConfig{
		{PasswordCallback: func(_ ssh.ConnMetadata, b []byte) (*ssh.Permissions, error) { return check(string(b)) }},
		{KeyboardInteractiveCallback: func(_ ssh.ConnMetadata, ask ssh.KeyboardInteractiveChallenge) (*ssh.Permissions, error) {
			answers, _ := ask("", "", []string{"Password:"}, []bool{false})
			return check(strings.Join(answers, ""))
		}},
	} {
		c, _ := passwordServer(t, config)
		connect(t, c)
		c.Password = "hunter3"
		if _, err := Open(t.Context(), c); err == nil || !strings.Contains(err.Error(), "backup.password") || strings.Contains(err.Error(), "hunter") {
			t.Error(err)
		}
		heard.Store(0)
		c.HostKey = "SHA256:other"
		if _, err := Open(t.Context(), c); err == nil || heard.Load() != 0 {
			t.Errorf("%v, and the password was sent %d times", err, heard.Load())
		}
	}
}

func TestSFTPFull(t *testing.T) {
	c, disk := passwordServer(t, &ssh.ServerConfig{NoClientAuth: true})
	d := connect(t, c)
	disk.full.Store(true)
	_, err := backup.Write(t.Context(), d, "db", backuptest.New(1, 1<<20).Open, backup.Options{})
	if left := must(d.List(t.Context(), "db")); !errors.Is(err, backup.ErrFull) || len(left) > 0 {
		t.Errorf("%v, and %v are left", err, left)
	}
}
