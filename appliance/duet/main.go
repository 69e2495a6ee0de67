// Program duet is the command line of a pair of hosts: it shows what they and their VMs do, and
// tells them what to do.
//
// # Place
//
// It talks to a host's API by hvd/api, and to the agent in a guest by appliance/agent/wire over the
// API's vsock streams. Tables go to standard output. An error is one line on standard error, with
// exit status 1, or 2 for a command line that isn't understood.
//
//	commands.go  declares the commands; help, completion and the manual's page come from there
//	tree.go      turns the declarations into cobra commands, and runs one
//	target.go    finds the hosts: from flags, the environment or a saved login
//	reach.go     chooses the host that answers
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/pflag"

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
	client *api.Client // of the host that the command's scope has chosen
	peer   *api.Client // of the other host, or nil
	target *target
	host   string // the HOST argument, or empty

	args     []string // without the command's name, its flags and HOST
	flags    *pflag.FlagSet
	synopsis string
	in       io.Reader
	out      io.Writer
	notes    io.Writer // for what isn't the command's output
	timeout  time.Duration
	json     bool // print what the API has answered
	yes      bool // don't ask

	reported []string // lines of a job's report that were printed before it began
}

// arg returns an optional argument, or "".
func (e env) arg(i int) string {
	if i < len(e.args) {
		return e.args[i]
	}
	return ""
}

// on, text, duration and count return the value of a flag that the command has declared.
func (e env) on(flag string) bool     { return e.text(flag) == "true" }
func (e env) text(flag string) string { return e.flags.Lookup(flag).Value.String() }

func (e env) duration(flag string) time.Duration {
	d, _ := e.flags.GetDuration(flag) // it fails only for a flag of another type
	return d
}

func (e env) count(flag string) int {
	n, _ := e.flags.GetUint(flag) // it fails only for a flag of another type
	return int(min(n, math.MaxInt32))
}

// misuse is the error for a wrong command line. It ends with how the command is called.
func (e env) misuse(format string, args ...any) error {
	return fmt.Errorf("%w: %s: %s", errUsage, fmt.Sprintf(format, args...), e.synopsis)
}

// print prints what the API has answered.
func (e env) print(v any) error {
	w := json.NewEncoder(e.out)
	w.SetIndent("", "  ")
	return w.Encode(v)
}

// say prints one line of output.
func (e env) say(format string, args ...any) error {
	_, err := fmt.Fprintln(e.out, api.OneLine(fmt.Sprintf(format, args...)))
	return err
}

// note prints one line on standard error.
func (e env) note(format string, args ...any) {
	fmt.Fprintln(e.notes, api.OneLine(fmt.Sprintf(format, args...)))
}
