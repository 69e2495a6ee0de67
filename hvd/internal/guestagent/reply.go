package guestagent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
	"unicode"
)

const (
	// maxReply has room for the interfaces of a guest with a thousand containers.
	maxReply = 1 << 20
	// maxText bounds an agent's error message, in characters.
	maxText = 200
	// maxAddressBytes bounds a guest's addresses as JSON: the status of all VMs has to fit into one
	// frame of the link. It is enough for an IPv4 address on each of 8 NICs.
	maxAddressBytes = 160
)

var (
	errMalformed = errors.New("its reply is malformed")
	errTooLong   = errors.New("its reply is too long")
)

// refusal is an error that an agent has replied with.
type refusal struct {
	Class string `json:"class"`
	Desc  string `json:"desc"`
}

func (r *refusal) Error() string { return fmt.Sprintf(`it says "%s"`, r.Desc) }

// unknownCommand reports whether the agent lacks the command, or is configured to block it.
func unknownCommand(err error) bool {
	r, ok := errors.AsType[*refusal](err)
	return ok && r.Class == "CommandNotFound"
}

// parseReply reads a line of either agent. out may be nil.
func parseReply(line []byte, out any) error {
	var reply struct {
		Return json.RawMessage `json:"return"`
		Error  *refusal        `json:"error"`
	}
	switch err := json.Unmarshal(line, &reply); {
	case err != nil:
		return errMalformed
	case reply.Error != nil:
		reply.Error.Desc = text(reply.Error.Desc)
		return reply.Error
	case reply.Return == nil, out != nil && json.Unmarshal(reply.Return, out) != nil:
		return errMalformed
	}
	return nil
}

// text makes a short line of printable characters.
func text(s string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, fmt.Sprintf("%.*s", maxText, s))
}

// usable picks the addresses at which others can reach a guest, in the guest's order but IPv4 first.
func usable(all []string) (list []string) {
	var parsed []netip.Addr
	for _, s := range all {
		s, _, _ = strings.Cut(s, "/")
		if a, err := netip.ParseAddr(s); err == nil && a.IsGlobalUnicast() {
			parsed = append(parsed, a.WithZone("").Unmap())
		}
	}
	slices.SortStableFunc(parsed, func(a, b netip.Addr) int { return cmp.Compare(a.BitLen(), b.BitLen()) })
	room := maxAddressBytes
	for _, a := range parsed {
		if s := a.String(); !slices.Contains(list, s) {
			if room -= len(s) + len(`"",`); room < 0 {
				break
			}
			list = append(list, s)
		}
	}
	return list
}

// within bounds the wait for an agent.
func within(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, limit, fmt.Errorf("no reply within %v", limit))
}
