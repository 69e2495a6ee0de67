package main

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/ops/opstest"
	"github.com/duet-ft/duet/hvd/daemon/server"
	"github.com/duet-ft/duet/hvd/hostkey"
)

// meters is a server.Metrics with one measured step, and a VM "idle" without a cost.
type meters struct{ http.Handler }

func (meters) History(_ context.Context, _, span string) (api.History, error) {
	read := 2500.0
	return api.History{
		Span: span, StepSeconds: 10, Times: []int64{0, 10},
		Series: map[string][]*float64{api.SeriesDiskRead: {nil, &read}, api.SeriesLag: {}},
		Moves:  []api.Move{{At: time.Unix(12, 0), Kind: api.MoveFailover, To: "b"}},
	}, nil
}

func (meters) Cost(_ context.Context, vm string) (api.Cost, error) {
	if vm == "idle" {
		return api.Cost{Note: "idle has sent nothing"}, nil
	}
	return api.Cost{
		Samples: 7, MedianMS: 1.5, P99MS: 4, VolumeMedianMS: 3,
		Parts: []api.CostPart{{Label: "Round trip", MS: 1.5}}, Advice: []string{"Check the cable."},
	}, nil
}

func TestCostAndHistory(t *testing.T) {
	key := hostkey.New()
	cert, err := hostkey.Certificate(key)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error)
	go func() {
		done <- server.Serve(t.Context(), l, server.Config{
			Certificate: cert, Token: "tok", Password: func() string { return "" }, Users: someUsers(t),
			Operations: opstest.Table(&host{}, meters{http.NotFoundHandler()}), Log: func(string) {},
		})
	}()
	t.Cleanup(func() { <-done })
	s := served{l.Addr().String(), api.Fingerprint(key.Public().(ed25519.PublicKey))}
	at := func(second int64) string { return time.Unix(second, 0).Format(time.DateTime) }
	for line, want := range map[string]string{
		"vm cost db": "adds 1.50 ms to an answer (median of 7); 99th percentile 4.00 ms. Round trip 1.50 ms " +
			"With or without protection, it waits 3.00 ms for the volume; 99th percentile 0.00 ms. - Check the cable.",
		"vm cost idle":                    "idle has sent nothing",
		"vm cost db --json":               `"median_ms": 1.5`,
		"vm history db":                   "P99 ms " + at(10) + " - 2.5 - - - - - - - " + at(12) + " failover to host b",
		"vm history db --json":            `"span": "hour"`,
		"vm history db --span day --json": `"span": "day"`,
	} {
		var out bytes.Buffer
		err := run(t.Context(), append(s.flags(), strings.Fields(line)...), nil, &out, io.Discard)
		got := strings.Join(strings.Fields(out.String()), " ")
		if err != nil || !strings.Contains(got, want) || strings.HasSuffix(line, "--json") != json.Valid(out.Bytes()) {
			t.Errorf("duet %s: %v\n%s", line, err, &out)
		}
	}
}
