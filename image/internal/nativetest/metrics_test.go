package nativetest

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/lab/ether"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/target/proxy"
	"github.com/duet-ft/duet/image/tier"
)

// awaitThat waits until look says yes, and shows what it saw last if that never happens.
func awaitThat(ctx context.Context, t *testing.T, what string, look func() (bool, any)) {
	t.Helper()
	for {
		ok, saw := look()
		if ok {
			return
		}
		if pairlab.Sleep(ctx, 250*time.Millisecond) != nil {
			t.Fatalf("%s: never; last %+v", what, saw)
		}
	}
}

// keepCommitting has a client write to the guest until the test ends.
func keepCommitting(ctx context.Context, t *testing.T, pair *pairlab.Pair) {
	ctx, end := context.WithCancel(ctx)
	s := dial(ctx, t, pair.Dial)
	var client sync.WaitGroup
	client.Go(func() {
		for pairlab.Sleep(ctx, 20*time.Millisecond) == nil {
			if _, err := s.do("INCR n"); err != nil {
				return
			}
		}
	})
	t.Cleanup(func() { end(); client.Wait() })
}

// startPrometheus sets Debian's Prometheus up by the manual's commands and configuration. Only the
// addresses differ. query returns the values of an expression's result.
func startPrometheus(ctx context.Context, t *testing.T, pair *pairlab.Pair, token string) (query func(string) []string) {
	const manual = "../../../appliance/manual/"
	page, pageErr := os.ReadFile(manual + "metrics.md")
	rules, err := os.ReadFile(manual + "duet-rules.yml")
	check(t, pageErr, err)
	block := func(kind string) string {
		return string(regexp.MustCompile("(?s)```" + kind + "\n(.*?)```").FindSubmatch(page)[1])
	}
	dir, config := t.TempDir(), block("yaml")
	for i, host := range pairlab.Names {
		address, err := pair.Lab.Net.Forward("127.0.0.1:0", fmt.Sprint(pair.Host(host).IP(), ":", api.Port))
		check(t, err)
		config = strings.Replace(config, fmt.Sprintf("192.0.2.1%d:7443", i), address, 1)
		pin := exec.CommandContext(ctx, "sh", "-c", strings.Replace(block("sh"), "$HOST:7443", address, 1))
		pin.Dir = dir
		out, pinErr := pin.CombinedOutput()
		partner, err := pair.API(pair.Peer(host)).Host(ctx)
		if check(t, pinErr, err); !strings.HasPrefix(string(out), partner.PeerFingerprint+" ") {
			t.Fatalf("the manual's command prints %s, and host %s has %s", out, host, partner.PeerFingerprint)
		}
	}
	if strings.Contains(config, "192.0.2.") || strings.Contains(config, "insecure") {
		t.Fatalf("the configuration has other targets, or doesn't verify them:\n%s", config)
	}
	for name, text := range map[string]string{
		"prometheus.yml": config, "duet-rules.yml": string(rules), "duet-token": token + "\n",
	} {
		check(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	log, err := os.Create(filepath.Join(dir, "log"))
	check(t, err)
	defer log.Close()
	server := exec.CommandContext(ctx, "prometheus", "--config.file=prometheus.yml",
		"--storage.tsdb.path=data", "--web.listen-address=127.0.0.1:0")
	server.Dir, server.Stderr = dir, log
	check(t, server.Start())
	t.Cleanup(func() { _, _ = server.Process.Kill(), server.Wait() })
	var listens [][]byte
	awaitThat(ctx, t, "Prometheus listens", func() (bool, any) {
		said, _ := os.ReadFile(log.Name())
		listens = regexp.MustCompile(`"Listening on" address=(127\.0\.0\.1:\d+)`).FindSubmatch(said)
		return listens != nil, string(said)
	})
	return func(expression string) (values []string) {
		var answer struct {
			Data struct{ Result []struct{ Value [2]any } }
		}
		r, err := http.PostForm("http://"+string(listens[1])+"/api/v1/query", map[string][]string{"query": {expression}})
		check(t, err)
		defer r.Body.Close()
		_ = json.NewDecoder(r.Body).Decode(&answer) // no JSON while it starts, so no values
		for _, result := range answer.Data.Result {
			values = append(values, fmt.Sprint(result.Value[1]))
		}
		return values
	}
}

// measured returns the times at which all series of the hour have values, and the load shows.
func measured(h api.History) (times []int64) {
	for i, at := range h.Times {
		whole := true
		for name, values := range h.Series {
			idle := name == api.SeriesDiskRead || name == api.SeriesLag
			whole = whole && values[i] != nil && (idle || *values[i] > 0)
		}
		if whole {
			times = append(times, at)
		}
	}
	return times
}

// TestMetrics follows a VM through a failover and a switchover, by Prometheus and by its history.
func TestMetrics(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair := startPair(t, pairlab.Config{})
	check(t, awaitSession(ctx, pair))
	keepCommitting(ctx, t, pair)
	viewer, err := pair.API("a").AddUser(ctx, api.User{Name: "prometheus", Role: api.RoleViewer})
	check(t, err)
	query := startPrometheus(ctx, t, pair, viewer.Token)
	awaitValue := func(expression, want string) {
		t.Helper()
		awaitThat(ctx, t, expression, func() (bool, any) {
			got := query(expression)
			return slices.Equal(got, []string{want}), got
		})
	}
	scrape := func(token string, status int) string {
		r, err := http.NewRequestWithContext(ctx, "GET", urlOf(pair, "a", "/metrics"), nil)
		check(t, err)
		if token != "" {
			r.Header.Set("Authorization", "Bearer "+token)
		}
		answer, err := browser(t, pair).Do(r)
		check(t, err)
		defer answer.Body.Close()
		text, err := io.ReadAll(answer.Body)
		if check(t, err); answer.StatusCode != status {
			t.Fatalf("status %d, want %d: %.200s", answer.StatusCode, status, text)
		}
		return string(text)
	}
	hour := func(host string) api.History {
		client := as(t, pair, host, viewer)
		defer client.Close() // or polling uses up the host's connections
		h, err := client.History(ctx, pairlab.Guest, api.SpanHour)
		check(t, err)
		return h
	}

	scrape("", http.StatusUnauthorized)
	awaitValue(`sum(up{job="duet"})`, "2")
	awaitValue(`sum(duet_vm_protected{vm="guest"})`, "2")
	awaitValue(`count(duet_vm_delay_median_seconds{vm="guest"} > 0 and duet_vm_disk_written_bytes_total > 0)`, "1")
	lint := exec.CommandContext(ctx, "promtool", "check", "metrics")
	lint.Stdin = strings.NewReader(scrape(viewer.Token, http.StatusOK))
	if out, err := lint.CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}

	var before []int64
	awaitThat(ctx, t, "the secondary has the load", func() (bool, any) {
		before = measured(hour("b"))
		return len(before) > 0, nil
	})
	primary, err := pair.WaitProtected(ctx)
	check(t, err)
	survivor := pair.Peer(primary)
	killed := time.Now()
	check(t, pair.Kill(primary))
	continues := func(host string, moves ...string) {
		t.Helper()
		awaitThat(ctx, t, fmt.Sprint("host ", host, " has the history, and ", moves), func() (bool, any) {
			h := hour(host)
			var seen []string
			for _, m := range h.Moves {
				if m.At.After(killed) {
					seen = append(seen, m.Kind+" to "+m.To)
				}
			}
			after := false
			for i, load := range h.Series[api.SeriesDiskWrite] {
				after = after || h.Times[i] > killed.Unix() && load != nil && *load > 0
			}
			return after && slices.Contains(measured(h), before[0]) && slices.Equal(seen, moves), h.Moves
		})
	}
	continues(survivor, "failover to "+survivor)
	check(t, pair.Restart(ctx, primary))
	_, err = pair.WaitProtected(ctx)
	check(t, err)
	_, err = pair.API(survivor).Act(ctx, pairlab.Guest, "switchover")
	check(t, err)
	for _, host := range pairlab.Names {
		continues(host, "failover to "+survivor, "switchover to "+primary)
	}
	awaitValue(`count(increase(duet_vm_failovers_total{vm="guest"}[15m]) > 0)`, "1")
}

// TestCost slows the cable down, and then the volume, and asks the secondary's host.
func TestCost(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	const delay, ms = 40 * time.Millisecond, 40 // well above what a busy computer adds
	for name, c := range map[string]struct {
		slow   func(*pairlab.Pair)
		advice string
		shows  func(api.Cost) bool
	}{
		"cable": {
			func(p *pairlab.Pair) { p.Cable.A.SetDelay(ether.FromMachine, delay) }, "Check the direct cable",
			func(c api.Cost) bool {
				return c.Parts[1].MS >= ms && c.Parts[1].MS > c.MedianMS/2
			},
		},
		"volume": {
			func(p *pairlab.Pair) {
				for _, host := range pairlab.Names {
					p.Proxy(host).Set(proxy.Mode{Delay: 3 * delay})
				}
			}, "Give the storage array",
			func(c api.Cost) bool { return c.VolumeMedianMS >= ms && c.MedianMS < c.VolumeMedianMS },
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, pair := startPair(t, pairlab.Config{})
			c.slow(pair)
			keepCommitting(ctx, t, pair)
			var cost api.Cost
			awaitThat(ctx, t, "the cost shows it", func() (bool, any) {
				var err error
				cost, err = pair.API("b").Cost(ctx, pairlab.Guest)
				check(t, err)
				advised := slices.ContainsFunc(cost.Advice, func(a string) bool { return strings.HasPrefix(a, c.advice) })
				return cost.Samples >= 50 && c.shows(cost) && advised, cost
			})
			t.Logf("%+v", cost)
		})
	}
}
