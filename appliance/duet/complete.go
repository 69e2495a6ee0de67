package main

import (
	"context"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

// completeLimit is how long a shell waits for the hosts.
const completeLimit = 3 * time.Second

// completer completes the arguments that these placeholders stand for.
func (t *tree) completer(placeholders string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, begun string) ([]string, cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(cmd.Context(), completeLimit)
		defer cancel()
		e := t.base
		e.flags, e.notes, e.timeout = cmd.Flags(), io.Discard, completeLimit
		var found []string
		directive := cobra.ShellCompDirectiveNoFileComp
		for _, kind := range kindsAt(strings.Fields(placeholders), len(args)) {
			if kind == "FILE" {
				directive = cobra.ShellCompDirectiveDefault
			}
			for _, word := range candidates(ctx, e, kind) {
				if strings.HasPrefix(word, begun) {
					found = append(found, word)
				}
			}
		}
		return found, directive
	}
}

// kindsAt returns what the argument with that index may be. [HOST] may have been left out.
func kindsAt(placeholders []string, i int) (kinds []string) {
	for at, p := range placeholders {
		skipped := at == i+1 && placeholders[0] == "[HOST]"
		if at == i || skipped || at < i && strings.Contains(p, "...") {
			kinds = append(kinds, strings.Split(strings.Trim(p, "[]."), "|")...)
		}
	}
	return kinds
}

// candidates returns the words of a kind. Errors leave the list empty: a shell can't show them.
func candidates(ctx context.Context, e env, kind string) []string {
	switch kind {
	case "VM", "TO-VM":
		return vmNames(ctx, e)
	case "HOST":
		t, err := findTarget(e)
		if err != nil {
			return nil
		}
		defer t.close()
		return t.names(ctx)
	case "LOGIN":
		names, _ := loginNames()
		return names
	case strings.ToLower(kind):
		return []string{kind}
	}
	return nil
}

// vmNames returns the names of the pair's VMs, or nothing if no host tells them.
func vmNames(ctx context.Context, e env) (names []string) {
	e, err := command{}.connect(ctx, e)
	defer e.target.close()
	if err != nil {
		return nil
	}
	list, _ := e.client.VMs(ctx)
	for _, v := range list {
		names = append(names, v.Name)
	}
	return names
}
