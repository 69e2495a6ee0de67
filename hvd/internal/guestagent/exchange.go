package guestagent

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strconv"
)

// delimiter never occurs in JSON. It resets the agent's parser, and precedes its reply to
// guest-sync-delimited.
const delimiter = 0xff

// maxSyncReply bounds that reply, in bytes.
const maxSyncReply = 64

// exchange is one request to qemu-guest-agent, and finds its reply.
//
// The port has no connections. After a timeout or a failover, either direction may hold parts of
// earlier messages, so each request synchronizes first. The command follows in the same input
// without waiting for that: replies wait for the volume, and a thaw must not.
type exchange struct {
	request    []byte
	id         []byte
	wantsReply bool

	stage stage
	line  []byte // the reply, once done is closed
	err   error
	done  chan struct{}
}

type stage int

const (
	seeking stage = iota // a delimiter
	syncing
	replying
	finished
)

// newExchange makes one for a command without arguments; an empty one only synchronizes.
func newExchange(command string, wantsReply bool) *exchange {
	x := &exchange{id: strconv.AppendInt(nil, 1<<52+rand.Int64N(1<<52), 10), wantsReply: wantsReply, done: make(chan struct{})}
	x.request = fmt.Appendf([]byte{delimiter}, `{"execute":"guest-sync-delimited","arguments":{"id":%s}}`+"\n", x.id)
	if command != "" {
		x.request = fmt.Appendf(x.request, `{"execute":%q}`+"\n", command)
	}
	return x
}

// feed takes the guest's output, cut anywhere.
func (x *exchange) feed(p []byte) {
	for _, b := range p {
		switch {
		case x.stage == finished:
			return
		case b == delimiter && x.stage != replying:
			x.stage, x.line = syncing, x.line[:0]
		case x.stage == seeking:
		case b == '\n':
			x.endLine()
		case x.stage == syncing && len(x.line) == maxSyncReply:
			x.stage = seeking
		case len(x.line) == maxReply:
			x.finish(errTooLong)
		default:
			x.line = append(x.line, b)
		}
	}
}

func (x *exchange) endLine() {
	switch {
	case x.stage == syncing && !bytes.Contains(x.line, x.id):
		x.stage = seeking
	case x.stage == syncing && x.wantsReply:
		x.stage, x.line = replying, x.line[:0]
	default:
		x.finish(nil)
	}
}

func (x *exchange) finish(err error) {
	if x.stage != finished {
		x.stage, x.err = finished, err
		close(x.done)
	}
}
