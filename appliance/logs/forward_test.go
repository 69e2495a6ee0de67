package main

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"sync"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/durable"
)

func TestForwardFollowsTheSettings(t *testing.T) {
	dir := t.TempDir()
	config := filepath.Join(dir, "host.json")
	lines, _ := startServer(t)
	s := &server{ring: lines}
	s.ring.Add(api.LogLine{Program: "a", Text: "one"})
	ctx, end := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer end()
	for i := range 2 {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		if err := durable.WriteFile(config, fmt.Appendf(nil, `{"syslog": {"server": %q}}`, l.Addr())); err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			running.Go(func() { s.forward(ctx, config, filepath.Join(dir, "sent")) })
		}
		c, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		c.Close()
	}
}
