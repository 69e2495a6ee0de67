package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// hostTestPoll is how often the host is asked how far its test is.
const hostTestPoll = time.Second

// testHost has the host test its hardware, or follows or stops its last test. It prints the results, and writes them to a file.
func testHost(ctx context.Context, e env) error {
	how, path, length := e.arg(0), e.text("out"), e.duration("for")
	ask := map[string]func(context.Context) (api.HostTest, error){
		"": func(ctx context.Context) (api.HostTest, error) {
			return e.client.BeginHostTest(ctx, int(length/time.Second))
		},
		"show": e.client.HostTest, "stop": e.client.EndHostTest,
	}[how]
	if ask == nil || length < time.Second || length > api.MaxHostTest {
		return fmt.Errorf("%w: it is duet host test [show|stop] [--out FILE], and --for from 1s to %.0fh", errUsage, api.MaxHostTest.Hours())
	}
	limited, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	test, err := ask(limited)
	switch known := (*api.Error)(nil); {
	case errors.As(err, &known) && known.Status == http.StatusNotFound:
		return errors.New("the host's release has no such test: update the host first")
	case err != nil:
		return err
	case test.Began == nil:
		return errors.New("the host has made no test since it started: duet host test begins one")
	}
	if test, err = followHostTest(ctx, e, test); err != nil {
		return err
	}
	err = reportHostTest(e, test, cmp.Or(path, "duet-host-test-"+test.Began.UTC().Format("20060102-150405")+".json"))
	if how == "stop" && test.Error == api.HostTestStopped && errors.Is(err, errEndedEarly) { // that is what was asked for
		fmt.Fprintln(e.notes, err)
		return nil
	}
	return err
}

var errEndedEarly = errors.New("the test has ended early")

// untried are the parts of a test that have no result.
func untried(test api.HostTest) []string {
	return slices.DeleteFunc(api.HostTestParts(), func(part string) bool {
		return slices.ContainsFunc(test.Results, func(f api.Finding) bool { return f.What == part })
	})
}

// followHostTest shows how far a test is until it is over. A host that falls silent or restarts is a result, too: that one has what was
// known by then.
func followHostTest(ctx context.Context, e env, test api.HostTest) (api.HostTest, error) {
	p := e.watch("the host's test")
	defer p.end()
	for heard := time.Now(); test.Running(); {
		p.say(test.Doing)
		select {
		case <-ctx.Done():
			return test, fmt.Errorf("%w; the test continues: duet host test show follows it, and duet host test stop ends it", ctx.Err())
		case <-time.After(hostTestPoll):
		}
		limited, cancel := context.WithTimeout(ctx, e.timeout)
		now, err := e.client.HostTest(limited)
		cancel()
		switch {
		case err == nil && now.Began != nil && now.Began.Equal(*test.Began):
			test, heard = now, time.Now()
		case err == nil:
			test.Error = fmt.Sprintf("the host has forgotten it during the part %q. If the host has restarted, duet logs --panics may say why", test.Doing)
			return test, nil
		case ctx.Err() == nil && time.Since(heard) >= e.timeout:
			test.Error = fmt.Sprintf("the host stopped answering during the part %q: %v", test.Doing, err)
			return test, nil
		}
	}
	return test, nil
}

func reportHostTest(e env, test api.HostTest, path string) error {
	var shown error
	if e.json {
		shown = e.print(test)
	} else {
		brief := slices.Clone(test.Results) // the file has the other lines
		for i := range brief {
			brief[i].Line, _, _ = strings.Cut(brief[i].Line, "\n")
		}
		shown = showFindings(e.out, brief)
	}
	text, err := json.MarshalIndent(test, "", "  ")
	if err == nil {
		err = os.WriteFile(path, append(text, '\n'), 0o644)
	}
	if err != nil {
		return fmt.Errorf("%w; duet host test show --out FILE writes the result elsewhere", err)
	}
	if rest := untried(test); test.Error != "" && len(rest) > 0 {
		fmt.Fprintf(e.notes, "These parts have no result: %s.\n", strings.Join(rest, ", "))
	}
	fmt.Fprintf(e.notes, "The result is in %s. Please send us that file.\n", path)
	broken := slices.IndexFunc(test.Results, func(f api.Finding) bool { return f.Grade == api.Broken })
	switch {
	case broken >= 0:
		return fmt.Errorf("the host has failed the part %q: don't trust it with VMs", test.Results[broken].What)
	case test.Error != "":
		return fmt.Errorf("%w: %s", errEndedEarly, test.Error)
	}
	return shown
}
