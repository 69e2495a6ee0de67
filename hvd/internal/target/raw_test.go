package target

import (
	"bytes"
	"net"
	"testing"

	"github.com/duet-ft/duet/hvd/internal/pdu"
)

// client sends single PDUs, for what Duet's initiator never does or can't be timed to do.
type client struct {
	t          testing.TB
	conn       net.Conn
	in         *pdu.Receiver
	cmdSN, tag uint32
}

var plain = pdu.Framing{MaxData: MaxTransfer}

func encode(h pdu.Header, data []byte) []byte {
	var b bytes.Buffer
	w := pdu.NewSender(&b)
	_ = plain.Write(w, &h, data) // a bytes.Buffer takes everything
	_ = w.Flush()
	return b.Bytes()
}

func loginRequest(name string, more ...pdu.KeyValue) []byte {
	keys := append(pdu.Keys{{"InitiatorName", name}, {"TargetName", testName}}, more...)
	return encode(pdu.Header{pdu.OpLoginRequest | pdu.FlagImmediate, 0x87}, keys.Encode())
}

func (r *rig) open() *client {
	conn, err := r.connect(r.t.Context(), "", "")
	must(r.t, err)
	r.t.Cleanup(func() { conn.Close() })
	return &client{t: r.t, conn: conn, in: pdu.NewReceiver(conn)}
}

func (r *rig) login(name string, more ...pdu.KeyValue) *client {
	r.t.Helper()
	c := r.open()
	c.put(loginRequest(name, more...))
	if h, _ := c.get(); h.Op() != pdu.OpLoginResponse || h[36] != 0 {
		r.t.Fatalf("login: % x", h)
	}
	return c
}

func (c *client) put(b []byte) {
	c.t.Helper()
	_, err := c.conn.Write(b)
	must(c.t, err)
}

// get returns the next PDU, or a header of zeros at the end of the session.
func (c *client) get() (h pdu.Header, data []byte) {
	if plain.ReadHeader(c.in, &h) != nil {
		return pdu.Header{}, nil
	}
	data = make([]byte, h.DataLen())
	must(c.t, plain.ReadData(c.in, &h, data))
	return h, data
}

// number gives a request its tag and CmdSN.
func (c *client) number(h pdu.Header) pdu.Header {
	c.tag++
	h.Put32(16, c.tag)
	h.Put32(24, c.cmdSN)
	if h[0]&pdu.FlagImmediate == 0 {
		c.cmdSN++
	}
	return h
}

// command is a SCSI command with its immediate data.
type command struct {
	cdb     []byte
	out     []byte
	length  int // Expected Data Transfer Length, if not len(out)
	read    bool
	ordered bool
}

func (c *client) encode(cmd command) []byte {
	h := pdu.Header{pdu.OpSCSICommand, pdu.FlagFinal | 1}
	if cmd.ordered {
		h[1]++
	}
	n := max(cmd.length, len(cmd.out))
	if cmd.read {
		h[1] |= pdu.FlagRead
	} else if n > 0 {
		h[1] |= pdu.FlagWrite
	}
	h.Put32(20, uint32(n))
	copy(h[32:], cmd.cdb)
	return encode(c.number(h), cmd.out)
}

func (c *client) start(cmd command) { c.put(c.encode(cmd)) }

// result waits for the end of a command. The error is nil, a status, a sense or errEnded.
func (c *client) result() (in []byte, err error) {
	for {
		switch h, data := c.get(); {
		case h.Op() == pdu.OpDataIn:
			if in = append(in, data...); h.Has(pdu.FlagStatus) {
				return in, nil
			}
		case h == pdu.Header{}:
			return nil, errEnded
		case h.Op() != pdu.OpSCSIResponse:
			c.t.Fatalf("PDU %#02x instead of a response", h.Op())
		case status(h[3]) == statusCheckCondition:
			return nil, sense(data[4])<<16 | sense(data[14])<<8 | sense(data[15])
		case h[3] != 0:
			return nil, status(h[3])
		default:
			return nil, nil
		}
	}
}

func (c *client) expect(want error) []byte {
	c.t.Helper()
	in, err := c.result()
	if err != want {
		c.t.Fatalf("the command ends with %v, want %v", err, want)
	}
	return in
}

func (c *client) do(cmd command, want error) []byte {
	c.t.Helper()
	c.start(cmd)
	return c.expect(want)
}

// ping returns when the target has read all that was sent. No other PDU may come before the answer.
func (c *client) ping() pdu.Header {
	c.t.Helper()
	c.put(encode(c.number(pdu.Header{pdu.OpNopOut | pdu.FlagImmediate, pdu.FlagFinal}), []byte("ping")))
	h, data := c.get()
	if h.Op() != pdu.OpNopIn || string(data) != "ping" {
		c.t.Fatalf("% x instead of the answer to a ping", h)
	}
	return h
}

func (c *client) function(function byte, tag uint32) []byte {
	h := pdu.Header{pdu.OpTaskRequest | pdu.FlagImmediate, pdu.FlagFinal | function}
	h.Put32(20, tag)
	return encode(c.number(h), nil)
}

func (c *client) expectFunction(want byte) {
	c.t.Helper()
	if h, _ := c.get(); h.Op() != pdu.OpTaskResponse || h[2] != want {
		c.t.Fatalf("% x instead of the task management response %d", h, want)
	}
}

func dataOut(tag uint32, sn, offset int, data []byte) []byte {
	h := pdu.Header{pdu.OpDataOut}
	h.Put32(16, tag)
	h.Put32(20, tag)
	h.Put32(36, uint32(sn))
	h.Put32(40, uint32(offset))
	return encode(h, data)
}

func cdb16(code, flags byte, lba uint64, blocks int) []byte {
	return be.AppendUint32(be.AppendUint64([]byte{code, flags}, lba), uint32(blocks))
}

// The commands below are for blocks of 512 bytes.

func write(lba uint64, data []byte) command {
	return command{cdb: cdb16(0x8a, 0, lba, len(data)/512), out: data}
}

// solicited is a write without immediate data.
func solicited(lba uint64, n int) command { return command{cdb: cdb16(0x8a, 0, lba, n/512), length: n} }

func read(lba uint64, n int) command {
	return command{cdb: cdb16(0x88, 0, lba, n/512), length: n, read: true}
}

func reserveOut(action byte, key, actionKey uint64) command {
	list := be.AppendUint64(be.AppendUint64(nil, key), actionKey)
	return command{cdb: []byte{0x5f, action, 5, 8: 24}, out: append(list, make([]byte, 8)...)}
}

var (
	unitReady = command{}
	barrier   = command{ordered: true}
	flush     = command{cdb: cdb16(0x91, 0, 0, 0)}
	readKeys  = command{cdb: []byte{0x5e, 0, 7: 1}, length: 256, read: true}
)

// registered logs in two ports with the keys 1 and 2. The second holds the reservation.
func (r *rig) registered() (a, b *client) {
	a, b = r.login("a"), r.login("b")
	a.do(reserveOut(actionRegister, 0, 1), nil)
	b.do(reserveOut(actionRegister, 0, 2), nil)
	b.do(reserveOut(actionReserve, 2, 0), nil)
	return a, b
}
