package api

import (
	"context"
	"net/http"
	"slices"
	"time"
)

// The parts of a host's test, as Finding.What names them.
const (
	TestLink         = "link"
	TestVolume       = "volume"
	TestCounter      = "counter"
	TestTorture      = "torture"
	TestReplay       = "replay"
	TestMemory       = "memory"
	TestReplayLoaded = "replay under load"

	TestCheckpoints     = "checkpoints"
	TestDirtyLog        = "dirty log"
	TestClock           = "clock"
	TestVulnerabilities = "vulnerabilities"
)

// HostTestParts lists them in the order of their results.
func HostTestParts() []string {
	return []string{
		TestLink, TestVolume, TestCounter, TestTorture, TestReplay, TestMemory, TestReplayLoaded,
		TestCheckpoints, TestDirtyLog, TestClock, TestVulnerabilities,
	}
}

// HostTestStopped is HostTest.Error of a test that a user has stopped.
const HostTestStopped = "somebody has stopped it"

// MaxHostTest is how long a host's test may be asked to take.
const MaxHostTest = 72 * time.Hour

// HostTest is a host's test of its hardware, under way or over. It is also the file that "duet host test" writes.
type HostTest struct {
	Seconds int        `json:"seconds"`         // how long it was asked to take
	Began   *time.Time `json:"began,omitempty"` // nil: there was none since the host started
	Ended   *time.Time `json:"ended,omitempty"`
	Doing   string     `json:"doing,omitempty"` // the part that is under way
	// Error says in one line why it has ended before its last part.
	Error   string    `json:"error,omitempty"`
	Results []Finding `json:"results"` // one for each part that is over; its line may be many lines
	// Computer names the release, the server's model, its firmware and its processor. Devices are its PCI cards, with their drivers.
	Computer map[string]string `json:"computer,omitempty"`
	Devices  []string          `json:"devices,omitempty"`
}

// Running says that the test is under way.
func (t HostTest) Running() bool { return t.Began != nil && t.Ended == nil }

// Passed says that the test has come to its end, and that no part is broken.
func (t HostTest) Passed() bool {
	return t.Ended != nil && t.Error == "" && !slices.ContainsFunc(t.Results, func(f Finding) bool { return f.Grade == Broken })
}

// HostTest returns the host's last test.
func (c *Client) HostTest(ctx context.Context) (t HostTest, err error) {
	return t, c.call(ctx, http.MethodGet, "/v1/hosttest", nil, &t)
}

// BeginHostTest begins a test that takes so many seconds. A host that runs or follows a VM refuses with [ReasonHostInUse].
func (c *Client) BeginHostTest(ctx context.Context, seconds int) (HostTest, error) {
	return post[HostTest](ctx, c, "/v1/hosttest", map[string]int{"seconds": seconds})
}

// EndHostTest ends a test that is under way, and returns it.
func (c *Client) EndHostTest(ctx context.Context) (t HostTest, err error) {
	return t, c.call(ctx, http.MethodDelete, "/v1/hosttest", nil, &t)
}

// Speed measures the link or the volume for some seconds; part is [TestLink] or [TestVolume].
func (c *Client) Speed(ctx context.Context, part string) (f Finding, err error) {
	return f, c.call(ctx, http.MethodPost, "/v1/host/speed/"+part, nil, &f)
}
