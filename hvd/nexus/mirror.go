package nexus

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"syscall"
	"time"

	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/iscsi"
)

// mirrorPortal stands for the mirror's Unix socket, in the form that package iscsi expects. Nothing
// listens on such a port, and the name is never resolved.
const mirrorPortal = hostcfg.MirrorPortal + ":0"

// MirrorDir is where the mirror has its sockets, in the daemon's run directory. No VM has that name.
func MirrorDir(runDir string) string { return filepath.Join(runDir, "mirror.d") }

// OnHost lets a Config of the mirror log in, on the host whose daemon has runDir. It leaves that of
// an external target as it is.
func OnHost(cfg iscsi.Config, runDir string) iscsi.Config {
	if cfg.Portal == mirrorPortal {
		cfg.Dial = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return dialMirror(ctx, filepath.Join(MirrorDir(runDir), "iscsi.sock"))
		}
	}
	return cfg
}

// dialMirror waits for a mirror's process that is just starting: a refused login would back off
// for seconds.
func dialMirror(ctx context.Context, socket string) (net.Conn, error) {
	for {
		c, err := new(net.Dialer).DialContext(ctx, "unix", socket)
		if !errors.Is(err, syscall.ENOENT) && !errors.Is(err, syscall.ECONNREFUSED) {
			return c, err
		}
		select {
		case <-ctx.Done():
			return nil, errors.New("the mirror's process doesn't run")
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func offHost(context.Context, string, string) (net.Conn, error) {
	return nil, errors.New("only the hosts themselves can log in to the mirror")
}
