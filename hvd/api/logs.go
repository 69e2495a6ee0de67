package api

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// LogLine is a line that a program of the host printed, or its kernel.
type LogLine struct {
	N       uint64    `json:"n"`       // its number: each line has a greater one than those before it, over reboots
	At      time.Time `json:"at"`      // by the host's clock, to the microsecond
	Program string    `json:"program"` // "hvd", "netcfg" ...; "kernel"
	Level   int       `json:"level"`   // RFC 5424, section 6.2.1: 0 is an emergency, 3 an error, 6 nothing special
	Text    string    `json:"text"`
}

// LogKernel is the Program of what the kernel says.
const LogKernel = "kernel"

// LogQuery is which lines are wanted. The zero value is all of them.
type LogQuery struct {
	Since   time.Time // zero: from the oldest on
	Program string    // empty: all
	Last    int       // not more than that many of those that are there; 0: all
	Follow  bool      // go on with what is printed from now on
}

// Encode makes the query of a request.
func (q LogQuery) Encode() string {
	v := url.Values{}
	if !q.Since.IsZero() {
		v.Set("since", q.Since.UTC().Format(time.RFC3339Nano))
	}
	if q.Program != "" {
		v.Set("program", q.Program)
	}
	if q.Last > 0 {
		v.Set("last", strconv.Itoa(q.Last))
	}
	if q.Follow {
		v.Set("follow", "1")
	}
	return v.Encode()
}

// ParseLogQuery reads the query of a request.
func ParseLogQuery(v url.Values) (q LogQuery, err error) {
	if text := v.Get("since"); text != "" {
		if q.Since, err = time.Parse(time.RFC3339Nano, text); err != nil {
			return q, Errorf(http.StatusBadRequest, "since=%.60q: expected a time such as 2026-01-02T15:04:05Z", text)
		}
	}
	if text := v.Get("last"); text != "" {
		if q.Last, err = strconv.Atoi(text); err != nil || q.Last < 0 {
			return q, Errorf(http.StatusBadRequest, "last=%.60q: expected a number of lines", text)
		}
	}
	q.Program, q.Follow = v.Get("program"), v.Get("follow") == "1"
	return q, nil
}

// Logs gives take what the host's programs printed, line by line, until there is no more or take fails. With Follow it
// ends with ctx only, or when the host is gone.
func (c *Client) Logs(ctx context.Context, q LogQuery, take func(LogLine) error) error {
	a, err := c.open(ctx, http.MethodGet, "/v1/logs?"+q.Encode(), nil)
	if err != nil {
		return err
	}
	defer a.Body.Close()
	lines := bufio.NewScanner(a.Body)
	lines.Buffer(nil, maxLogLine)
	for lines.Scan() {
		var l LogLine
		if err := json.Unmarshal(lines.Bytes(), &l); err != nil {
			return fmt.Errorf("host %s: unexpected answer: %w", c.cfg.Address, err)
		}
		if err := take(l); err != nil {
			return err
		}
	}
	if err := lines.Err(); err != nil {
		return c.failure(err)
	}
	return nil
}

// maxLogLine bounds a line's JSON, in bytes: MaxLogText, escaped as \u0000 throughout, and what else it has.
const maxLogLine = 6*MaxLogText + 1<<10

// MaxLogText is the length of the longest text of a LogLine, in bytes. Longer lines are kept in pieces.
const MaxLogText = 4000

// Panic is a kernel that died, as the firmware kept it for the next boot.
type Panic struct {
	At   time.Time `json:"at"`   // when the kernel died, by the host's clock
	Text string    `json:"text"` // the last that it said, lines apart
}

// Panics returns the kernels that died on the host, the oldest first.
func (c *Client) Panics(ctx context.Context) (list []Panic, err error) {
	return list, c.call(ctx, http.MethodGet, "/v1/logs/panics", nil, &list)
}
