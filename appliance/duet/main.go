// Program duet is the command line of a pair of hosts: it shows what a host and its VMs do, and tells them what to do.
//
// # Place
//
// It talks to a host's API by hvd/api, and to the agent in a guest by appliance/agent/wire over the API's vsock streams.
// A console is a stream of hvd/api/console that follows its guest from host to host.
// Tables go to standard output; an error is one line on standard error, and the exit status 1 (2 for a
// command line that isn't understood).
//
// topics.go has the commands as people read of them, and commands below what they do. A command has the flags --json and --yes
// if its topic says so.
package main

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var in io.Reader = os.Stdin
	if !typed() {
		in = scripted{os.Stdin}
	}
	err := run(ctx, os.Args[1:], in, os.Stdout, os.Stderr)
	switch {
	case errors.Is(err, errUsage):
		fmt.Fprintf(os.Stderr, "duet: %s; %s\n", api.OneLine(err.Error()), hint)
		os.Exit(2)
	case err != nil:
		fmt.Fprintln(os.Stderr, "duet:", api.OneLine(err.Error()))
		os.Exit(1)
	}
}

// env is what a command works with.
type env struct {
	client  *api.Client
	peer    *api.Client // of the other host, or nil
	args    []string    // after the command's name
	in      io.Reader
	out     io.Writer
	notes   io.Writer // for what isn't the command's output
	timeout time.Duration
	json    bool // print what the API has answered
	yes     bool // don't ask
	wait    bool // for what a script isn't kept waiting for else

	mends func(api.DiskFinding) bool // whether an import is to cure a finding; nil: none
}

type command struct {
	min, max int // number of arguments
	endless  bool
	run      func(ctx context.Context, e env) error
}

var commands = map[string]command{
	"status":           {0, 0, false, showStatus},
	"host":             {0, 0, false, showHost},
	"host drain":       {1, 1, false, drain},
	"host undrain":     {1, 1, false, undrain},
	"host restart":     {1, 2, true, restartHost},
	"host check":       {1, 1, false, check},
	"host test":        {1, 6, true, testHost},
	"host backup":      {2, 2, true, backUp},
	"host restore":     {2, 2, true, restore},
	"host clock":       {1, 1, false, showClock},
	"host pair":        {1, 2, false, pair},
	"host unpair":      {1, 1, false, unpair},
	"host invite":      {1, 2, false, invite},
	"host install":     {1, 2, true, install},
	"vms":              {0, 0, false, showVMs},
	"vm":               {1, 1, false, showVM},
	"vm console":       {2, 2, true, typeConsole},
	"vm screen":        {2, 4, true, serveScreen},
	"vm set":           {2, 64, false, set},
	"vm import":        {2, 64, true, importVM},
	"vm cd":            {3, 3, true, changeCD},
	"vm record":        {3, 7, true, record},
	"vm switchover":    {2, 2, false, switchOver},
	"vm unprotect":     {2, 2, false, unprotect},
	"vm protect":       {2, 2, false, protect},
	"vm test-failover": {2, 2, false, act("test-failover", "was dropped here; the other host takes over")},
	"create":           {1, 1, false, create},
	"delete":           {1, 1, false, remove},
	"start":            {1, 1, false, act("start", "starts")},
	"stop":             {1, 1, false, act("stop", "is switched off")},
	"shutdown":         {1, 1, false, shutDown},
	"force-start":      {1, 1, false, act("force-start", "starts")},
	"console":          {1, 1, false, showConsole},
	"disks":            {0, 1, false, showDisks},
	"disk create":      {4, 4, true, resize((*api.Client).AddDisk, "is there")},
	"disk grow":        {4, 4, true, resize((*api.Client).GrowDisk, "has grown")},
	"disk delete":      {3, 3, false, deleteDisk},
	"disk import":      {4, 5, true, importDisk},
	"disk export":      {4, 4, true, exportDisk},
	"disk copy":        {5, 5, true, copyDisk},
	"volume check":     {1, 1, false, checkVolume},
	"users":            {0, 0, false, showUsers},
	"user add":         {3, 3, false, addUser},
	"user remove":      {2, 2, false, removeUser},
	"outages":          {0, 0, false, showOutages},
	"events":           {0, 8, true, showEvents},
	"logs":             {0, 8, true, showLogs},
	"update":           {0, 3, true, update},
	"agent":            {2, 2, false, agent},
	"vsock":            {2, 2, true, vsock},
}

// dest is one host, as the flags name it.
func dest(f *flag.FlagSet, name, prefix, env string) *api.Config {
	cfg := &api.Config{}
	f.StringVar(&cfg.Address, name, os.Getenv("DUET_"+strings.ToUpper(name)), "")
	f.StringVar(&cfg.Token, prefix+"token", os.Getenv("DUET_"+env+"TOKEN"), "")
	f.StringVar(&cfg.Fingerprint, prefix+"fingerprint", os.Getenv("DUET_"+env+"FINGERPRINT"), "")
	return cfg
}

// run carries out a command line.
func run(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	e := env{in: in, out: out, notes: notes}
	f := flag.NewFlagSet("", flag.ContinueOnError)
	host, peer := dest(f, "host", "", ""), dest(f, "peer", "peer-", "PEER_")
	f.DurationVar(&e.timeout, "timeout", 2*time.Minute, "")
	f.BoolVar(&e.json, "json", false, "")
	f.BoolVar(&e.yes, "yes", false, "")
	switch err := parse(f, args); {
	case errors.Is(err, flag.ErrHelp), err == nil && f.Arg(0) == "help" && f.NArg() == 1:
		_, err := io.WriteString(out, usage())
		return err
	case err == nil && asksHelp(f.Args()):
		return explain(out, f.Args())
	case err != nil:
		return err
	case f.NArg() == 0:
		return fmt.Errorf("%w: no command", errUsage)
	}
	line := e.options(f.Args())
	if err := misplaced(f, line); err != nil {
		return err
	}
	name, c, err := find(line)
	switch {
	case err != nil:
		return err
	case e.json && !takes(name, "--json"):
		return fmt.Errorf("%w: duet %s has no --json", errUsage, name)
	case e.wait && !takes(name, "--wait"):
		return fmt.Errorf("%w: duet %s has no --wait", errUsage, name)
	case host.Address == "":
		return fmt.Errorf("%w: which host? Give --host, or DUET_HOST in the environment", errUsage)
	}
	e.args = line[1:]
	if err := e.connect(host, peer); err != nil {
		return err
	}
	defer e.close()
	if err := confirm(ctx, e, name); err != nil {
		return cured(ctx, e, name, err)
	}
	limited := ctx
	if !c.endless {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, e.timeout)
		defer cancel()
	}
	return cured(ctx, e, name, c.run(limited, e))
}

// options takes the flags out of a line that may also stand behind the command.
func (e *env) options(line []string) []string {
	return slices.DeleteFunc(slices.Clone(line), func(word string) bool {
		name, value, given := strings.Cut(word, "=")
		option := map[string]*bool{"--json": &e.json, "-json": &e.json, "--yes": &e.yes, "-yes": &e.yes, "--wait": &e.wait}[name]
		on, err := strconv.ParseBool(value)
		if option == nil || given && err != nil {
			return false
		}
		*option = on || !given
		return true
	})
}

// misplaced is the error for a flag behind the command that belongs in front of it.
func misplaced(f *flag.FlagSet, line []string) error {
	for _, word := range line[1:] {
		name, _, _ := strings.Cut(strings.TrimLeft(word, "-"), "=")
		if strings.HasPrefix(word, "-") && f.Lookup(name) != nil {
			return fmt.Errorf("%w: --%s belongs in front of the command: duet --%s ... %s", errUsage, name, name, line[0])
		}
	}
	return nil
}

// connect makes the clients of the host and its peer.
func (e *env) connect(host, peer *api.Config) (err error) {
	if e.client, err = client(host); err != nil || peer.Address == "" {
		return err
	}
	if peer.Token == "" {
		if host.Fingerprint != "" && peer.Fingerprint == "" {
			return fmt.Errorf("%w: whoever answers as the peer would get the host's token: give --peer-fingerprint, or a --peer-token", errUsage)
		}
		peer.Token = host.Token
	}
	e.peer, err = client(peer)
	return err
}

func (e *env) close() {
	e.client.Close()
	if e.peer != nil {
		e.peer.Close()
	}
}

// print prints what the API has answered.
func (e env) print(v any) error {
	w := json.NewEncoder(e.out)
	w.SetIndent("", "  ")
	return w.Encode(v)
}

func client(cfg *api.Config) (*api.Client, error) {
	cfg.Fingerprint = strings.ReplaceAll(cfg.Fingerprint, ":", "")
	if b, err := hex.DecodeString(cfg.Fingerprint); err != nil || len(b) != 0 && len(b) != sha256.Size {
		return nil, fmt.Errorf("%w: the fingerprint must be %d hex digits, as in the line fingerprint of the host's screen",
			errUsage, 2*sha256.Size)
	}
	return api.Dial(*cfg), nil
}
