package main

import (
	"context"
	"errors"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestGoesOnWhereItStopped(t *testing.T) {
	all := steps("# comment\none\n\ntwo ONLY=a|b\nthree\nfour\n")
	ctx, interrupt := context.WithCancel(t.Context())
	var ran []string
	var out strings.Builder
	broken := true
	c := check{dir: t.TempDir(), sources: "first", out: &out, do: func(ctx context.Context, step string, _ io.Writer) error {
		switch ran = append(ran, step); {
		case broken && step == all[1]:
			return errors.New("exit status 2")
		case broken && step == "three":
			interrupt()
		}
		return ctx.Err()
	}}
	err := c.run(ctx, all)
	table := regexp.MustCompile(`make one +passed .*\nmake two ONLY=a\|b +FAILED .*two_ONLY=a_b.log\nmake three +to do .*\nmake four +to do `)
	if err == nil || !slices.Equal(ran, all[:3]) || !table.MatchString(out.String()) {
		t.Fatalf("the first run: %v, ran %q\n%s", err, ran, &out)
	}
	ran, broken = nil, false
	if err := c.run(t.Context(), all); err != nil || !slices.Equal(ran, all[1:]) {
		t.Errorf("the second run: %v, ran %q", err, ran)
	}
	// After a change all steps run again, beginning with one that has never passed.
	ran, c.sources = nil, "second"
	if err := c.run(t.Context(), append(all, "five")); err != nil || !slices.Equal(ran, append([]string{"five"}, all...)) {
		t.Errorf("on other sources: %v, ran %q", err, ran)
	}
}
