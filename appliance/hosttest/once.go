package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

var errUsage = errors.New("usage: hosttest --hvd PROGRAM --kernel FILE --out FILE [--for TIME]")

// once makes one test on a computer that is no host, and writes the report of "duet host test".
func once(ctx context.Context, args []string) error {
	f := flag.NewFlagSet("hosttest", flag.ContinueOnError)
	f.SetOutput(io.Discard) // the error says it
	hvd := f.String("hvd", "", "the program hvd")
	kernel := f.String("kernel", "", "Duet's kernel, for the guest")
	out := f.String("out", "", "the report")
	length := f.Duration("for", time.Minute, "how long it takes")
	if err := f.Parse(args); err != nil {
		return fmt.Errorf("%w; %w", err, errUsage)
	}
	if f.NArg() > 0 || *hvd == "" || *kernel == "" || *out == "" {
		return errUsage
	}
	if *length < time.Second || *length > api.MaxHostTest {
		return fmt.Errorf("--for takes 1s to %.0fh; %w", api.MaxHostTest.Hours(), errUsage)
	}
	report, err := os.Create(*out) // before the test, which may take hours
	if err != nil {
		return err
	}
	defer report.Close()
	dir, err := os.MkdirTemp("", "duet-hosttest-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	t := &tester{host: noHost{}, root: "/", lookEvery: time.Hour}
	t.hardware = func(ctx context.Context, length time.Duration, tell func(api.Finding)) error {
		return runTest(ctx, *hvd, *kernel, dir, length, tell)
	}
	if refusal := t.begin(ctx, int(*length/time.Second)); refusal != nil {
		return refusal
	}
	defer context.AfterFunc(ctx, func() { t.end(errStopped) })()
	<-t.over
	text := json.NewEncoder(report)
	text.SetIndent("", "  ")
	if err := errors.Join(text.Encode(t.state()), report.Close()); err != nil {
		return err
	}
	if !t.state().Passed() {
		return fmt.Errorf("the test has failed; the report is in %s", *out)
	}
	return nil
}

// noHost stands in for the daemon on such a computer.
type noHost struct{}

func (noHost) Host(context.Context) (api.Host, error) { return api.Host{Version: api.Release}, nil }

func (noHost) Admit(context.Context, string) (api.Admission, error) {
	return api.Admission{Answer: api.AdmitAllow}, nil
}

func (noHost) Speed(context.Context, string) (api.Finding, error) {
	return api.Finding{}, errors.New("this computer is no Duet host")
}
