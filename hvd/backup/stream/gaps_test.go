package stream

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"testing"
)

func TestManyGapsAreJoinedAndNoneIsHidden(t *testing.T) {
	var all []Gap
	for i := range uint64(1000) {
		all = append(all, Gap{Disk: []string{"root", "data"}[i%2], Offset: i * i * 1024, Bytes: 512})
	}
	joined := JoinGaps(all[500:], all[:600])
	for _, g := range all {
		holds := func(j Gap) bool {
			return j == g || j.Partly && j.Disk == g.Disk && j.Offset <= g.Offset && g.end() <= j.end()
		}
		if !slices.ContainsFunc(joined, holds) {
			t.Fatalf("%v is hidden", g)
		}
	}
	want := "UNREADABLE, and replaced by zeros: some of sectors 2 to 1755938 of disk data, sector 1763442 of disk data, " +
		"sector 1770962 of disk data, sector 1778498 of disk data, and 60 more"
	if got := GapsText(joined); len(joined) != MaxGaps || got != want {
		t.Errorf("%d gaps: %s", len(joined), got)
	}
}

// lossy learns of its gaps at its end.
type lossy struct {
	*list
	gaps []Gap
}

func (s lossy) Next(ctx context.Context) (Run, error) {
	s.header.Gaps = s.gaps
	return s.list.Next(ctx)
}

func TestEndCarriesValidGaps(t *testing.T) {
	good := Gap{Disk: "data", Offset: 3584, Bytes: 512}
	for name, gaps := range map[string][]Gap{
		"valid":           {good},
		"behind the disk": {{Disk: "data", Offset: 3584, Bytes: 1024}},
		"of another disk": {{Disk: "\x1b[2J", Bytes: 512}},
		"too many":        slices.Repeat([]Gap{good}, MaxGaps+1),
	} {
		var wire bytes.Buffer
		if err := Send(t.Context(), &wire, lossy{sample(), gaps}); err != nil {
			t.Fatal(err)
		}
		from, err := Receive(t.Context(), io.NopCloser(&wire))
		for err == nil {
			_, err = from.Next(t.Context())
		}
		if name == "valid" && (err != io.EOF || !slices.Equal(from.Header().Gaps, gaps)) || name != "valid" && !errors.Is(err, ErrFormat) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
