package page_test

import (
	"context"
	"math"
	"net/http"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// monitor stands in for the clinic's metrics and alerts. The VM patients has measurements for all
// of each span, x-ray for its end, and training none.
type monitor struct {
	http.Handler
	clinic *clinic
}

// markup is a text that would show if it became HTML.
const markup = `<img src=x><b>bold</b>`

const (
	points = 360
	// The failover and the switchover of patients are at these points of each span.
	failoverAt, switchoverAt = 240, 90
)

func (m monitor) History(_ context.Context, vm, span string) (api.History, error) {
	step := map[string]int64{api.SpanHour: 10, api.SpanDay: 240, api.SpanMonth: 7200}[span]
	h := api.History{Span: span, StepSeconds: int(step), Series: map[string][]*float64{}, Moves: []api.Move{}}
	for i := range int64(points) {
		h.Times = append(h.Times, (m.clinic.begun.Unix()/step-points+1+i)*step)
	}
	for name, last := range map[string]float64{
		api.SeriesCPU: float64(len(span)) * 10, api.SeriesDiskRead: 2 << 20, api.SeriesDiskWrite: 5 << 20,
		api.SeriesNetIn: 300 << 10, api.SeriesNetOut: 900 << 10, api.SeriesLag: 3.2, api.SeriesLog: 3 << 20,
		api.SeriesDelayMedian: 0.8, api.SeriesDelayP99: 2.4,
	} {
		h.Series[name] = make([]*float64, points)
		for i := range points {
			if ago := float64(points - 1 - i); vm == "patients" && (i < failoverAt || i > failoverAt+8) || vm == "x-ray" && ago < 20 {
				h.Series[name][i] = new(last * (1 + math.Sin(ago/float64(len(name)))/3 + math.Sin(ago*ago)/9))
			}
		}
	}
	if vm == "patients" {
		h.Moves = []api.Move{
			{At: time.Unix(h.Times[switchoverAt], 0), Kind: "switchover", To: "bert"},
			{At: time.Unix(h.Times[failoverAt], 0), Kind: "failover", To: "anna"},
		}
	}
	return h, nil
}

func (monitor) Cost(_ context.Context, vm string) (api.Cost, error) {
	if vm != "patients" {
		return api.Cost{Note: vm + " sends nothing"}, nil
	}
	return api.Cost{
		Samples: 1024, MedianMS: 0.8, P99MS: 2.4, VolumeMedianMS: 1.5, VolumeP99MS: 12,
		Parts: []api.CostPart{
			{Label: "sending the log", MS: 0.05},
			{Label: "round trip between the hosts", MS: 0.2},
			{Label: "execution on the secondary", MS: 0.55},
		},
		Advice: []string{"the output level received saves 0.55 ms"},
	}, nil
}

func (m monitor) List(context.Context) (api.Alerts, error) {
	at := m.clinic.begun
	return api.Alerts{
		Active:   []api.Alert{{Reason: api.ReasonWritesInDoubt, Severity: api.StateWarning, Text: "The UPS " + markup + " is on battery", Fix: "Restore the power", Since: at}},
		Resolved: []api.Alert{{Severity: api.StateFailed, Text: "The direct cable is down", Since: at.Add(-time.Hour), Until: &at}},
		Channels: []api.AlertChannel{
			{Kind: "mail", Host: "anna", Target: "it@example.org", Delivered: &at},
			{Kind: "webhook", Host: "anna", Target: "https://hooks.example.org", Error: "503 " + markup, Queued: 2},
		},
	}, nil
}

func (m monitor) Test(ctx context.Context) ([]api.AlertChannel, error) {
	m.clinic.note("test the alerts")
	alerts, err := m.List(ctx)
	return alerts.Channels, err
}

func (m monitor) Acknowledge(context.Context) (api.Acknowledged, error) {
	m.clinic.note("acknowledge")
	return api.Acknowledged{Any: true}, nil
}
