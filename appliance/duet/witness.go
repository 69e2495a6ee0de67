package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/duet-ft/duet/appliance/internal/witnessd"
	"github.com/duet-ft/duet/hvd/api"
)

const witnessWarning = "Don't run it on the pair or in one of its VMs. " +
	"Never restore its directory from a snapshot or backup: delete it instead, and give the pair the new code."

var witnessCommand = command{
	name: "witness", short: "Serve as the witness of mirrored volumes, until Ctrl-C",
	long:    "It prints the command that makes it a pair's witness. " + witnessWarning,
	example: "duet witness",
	flags: func(f *pflag.FlagSet) {
		f.String("listen", ":"+api.WitnessPort, "listen on this `ADDRESS` and port")
		f.String("state", "", "keep the code and the votes in this `FOLDER`, and not with the saved logins")
	},
	scope: local, run: serveWitness,
}

func serveWitness(ctx context.Context, e env) error {
	dir := e.text("state")
	if dir == "" {
		config, err := os.UserConfigDir()
		if err != nil {
			return fmt.Errorf("%w: name a folder with --state", err)
		}
		dir = filepath.Join(config, "duet", "witness")
	}
	s, err := witnessd.Open(dir)
	if err != nil {
		return err
	}
	defer s.Close()
	l, err := net.Listen("tcp", listenAddress(e.text("listen")))
	if err != nil {
		return fmt.Errorf("%w; choose another address or port with --listen", err)
	}
	defer l.Close()
	own, _ := net.InterfaceAddrs() // without them it prints a placeholder
	addresses := witnessAddresses(l.Addr().(*net.TCPAddr), own)
	fmt.Fprintf(e.out, "Addresses  %s\nCode       %s\nState      %s\n\n", strings.Join(addresses, ", "), s.Code, api.OneLine(dir))
	fmt.Fprintf(e.out, "To make this a pair's witness, with an address that both hosts reach and that won't change:\n\n"+
		"    duet volume witness --address %s --code %s\n\n%s", addresses[0], s.Code, wrap(witnessWarning, ""))
	return s.Serve(ctx, l)
}

// listenAddress completes a port or an address that stands alone.
func listenAddress(text string) string {
	if _, err := strconv.Atoi(text); err == nil {
		return ":" + text
	}
	if _, _, err := net.SplitHostPort(text); err != nil {
		return net.JoinHostPort(strings.Trim(text, "[]"), api.WitnessPort)
	}
	return text
}

// witnessAddresses lists where other computers may reach a listener, IPv4 first.
func witnessAddresses(at *net.TCPAddr, own []net.Addr) []string {
	if !at.IP.IsUnspecified() {
		return []string{at.String()}
	}
	var v4, v6 []string
	for _, a := range own {
		if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			if address := (&net.TCPAddr{IP: n.IP, Port: at.Port}).String(); n.IP.To4() != nil {
				v4 = append(v4, address)
			} else {
				v6 = append(v6, address)
			}
		}
	}
	if len(v4)+len(v6) == 0 {
		return []string{fmt.Sprint("ADDRESS:", at.Port)}
	}
	return append(v4, v6...)
}
