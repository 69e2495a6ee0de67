// Package pdu reads and writes iSCSI's protocol data units and negotiation texts (RFC 7143). The
// initiator (hvd/iscsi) and the target (hvd/internal/target) share it. It imports hvd/mem.
package pdu

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// Opcodes (RFC 7143, section 11.2.1.2): from the initiator below 0x20, from the target from 0x20 on.
const (
	OpNopOut        = 0x00
	OpSCSICommand   = 0x01
	OpTaskRequest   = 0x02
	OpLoginRequest  = 0x03
	OpTextRequest   = 0x04
	OpDataOut       = 0x05
	OpLogoutRequest = 0x06
	OpNopIn         = 0x20
	OpSCSIResponse  = 0x21
	OpTaskResponse  = 0x22
	OpLoginResponse = 0x23
	OpTextResponse  = 0x24
	OpDataIn        = 0x25
	OpLogoutReply   = 0x26
	OpR2T           = 0x31
	OpAsync         = 0x32
	OpReject        = 0x3f
)

// Sizes, tags and flags of a Header.
const (
	// HeaderLen is the size of a Header.
	HeaderLen = 48
	// NoTag is the reserved value of both kinds of tags.
	NoTag = 0xffffffff

	FlagImmediate = 0x40 // byte 0: doesn't count in the CmdSN order

	FlagFinal     = 0x80 // byte 1, most PDUs
	FlagRead      = 0x40 // byte 1, SCSI command
	FlagWrite     = 0x20
	FlagOverflow  = 0x04 // byte 1, SCSI response and Data-In
	FlagUnderflow = 0x02
	FlagStatus    = 0x01 // byte 1, Data-In: status is in this PDU

	FlagTransit  = 0x80 // byte 1, login
	FlagContinue = 0x40
)

// Header is the basic header segment of a PDU. The comment of hvd/iscsi shows its layout.
type Header [HeaderLen]byte

// Op returns the opcode.
func (h *Header) Op() byte { return h[0] & 0x3f }

// Has reports whether byte 1 has one of the flags.
func (h *Header) Has(flags byte) bool { return h[1]&flags != 0 }

// AHSLen returns the bytes of the additional header segments.
func (h *Header) AHSLen() int { return int(h[4]) * 4 }

// DataLen returns the bytes of the data segment, without padding.
func (h *Header) DataLen() int { return int(h[5])<<16 | int(h[6])<<8 | int(h[7]) }

// SetDataLen sets what DataLen returns.
func (h *Header) SetDataLen(n int) { h[5], h[6], h[7] = byte(n>>16), byte(n>>8), byte(n) }

// U32 returns the field of four bytes at an offset.
func (h *Header) U32(at int) uint32 { return binary.BigEndian.Uint32(h[at:]) }

// Put32 sets the field of four bytes at an offset.
func (h *Header) Put32(at int, v uint32) { binary.BigEndian.PutUint32(h[at:], v) }

// Digest returns the CRC32C of a header without additional segments.
func (h *Header) Digest() uint32 { return crc32.Checksum(h[:], castagnoli) }

// ITT returns the initiator task tag.
func (h *Header) ITT() uint32 { return h.U32(16) }

// errDigest says that a CRC32C was wrong: the bytes were damaged on the way.
var errDigest = errors.New("damaged on the way (CRC32C digest is wrong)")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Framing is what both sides agreed on about the shape of PDUs.
type Framing struct {
	HeaderDigest, DataDigest bool
	// MaxData limits the data segment of a PDU that we accept: our
	// MaxRecvDataSegmentLength.
	MaxData int
}

// ReadHeader reads a basic header segment, skips additional ones and checks
// the digest. The data segment follows in the stream.
func (f Framing) ReadHeader(r *Receiver, h *Header) error {
	if err := r.full(h[:]); err != nil {
		return err
	}
	var ahs []byte
	if n := h.AHSLen(); n > 0 {
		ahs = make([]byte, n)
		if err := r.full(ahs); err != nil {
			return noEOF(err)
		}
	}
	if f.HeaderDigest {
		sum := crc32.Update(h.Digest(), castagnoli, ahs)
		if err := checkDigest(r, sum); err != nil {
			return fmt.Errorf("PDU header: %w", err)
		}
	}
	if h.DataLen() > f.MaxData {
		return fmt.Errorf("PDU 0x%02x with %d bytes of data, more than the %d allowed", h.Op(), h.DataLen(), f.MaxData)
	}
	return nil
}

// ReadData reads the data segment of h into p, which must be as long as it is,
// and checks padding and digest.
func (f Framing) ReadData(r *Receiver, h *Header, p []byte) error {
	n := h.DataLen()
	if len(p) != n {
		return fmt.Errorf("buffer of %d bytes for %d bytes of data", len(p), n)
	}
	if n == 0 {
		return nil
	}
	if err := r.full(p); err != nil {
		return noEOF(err)
	}
	pad, err := r.small(Padding(n))
	if err != nil {
		return noEOF(err)
	}
	if f.DataDigest {
		sum := crc32.Update(crc32.Checksum(p, castagnoli), castagnoli, pad)
		if err := checkDigest(r, sum); err != nil {
			return fmt.Errorf("PDU data: %w", err)
		}
	}
	return nil
}

// Write puts a PDU on w. The length of data goes into the header here.
func (f Framing) Write(w *Sender, h *Header, data []byte) error {
	h.SetDataLen(len(data))
	var head [HeaderLen + 4]byte
	var tail [3 + 4]byte
	n, k := copy(head[:], h[:]), Padding(len(data))
	if f.HeaderDigest {
		binary.LittleEndian.PutUint32(head[n:], h.Digest())
		n += 4
	}
	if f.DataDigest && len(data) > 0 {
		sum := crc32.Update(crc32.Checksum(data, castagnoli), castagnoli, tail[:k])
		binary.LittleEndian.PutUint32(tail[k:], sum)
		k += 4
	}
	return w.put(head[:n], data, tail[:k])
}

// checkDigest reads a digest. CRC32C goes over the wire with its least
// significant byte first (RFC 7143, section 13.1 and the examples of RFC 3720
// appendix B.4).
func checkDigest(r *Receiver, want uint32) error {
	d, err := r.small(4)
	if err != nil {
		return noEOF(err)
	}
	if binary.LittleEndian.Uint32(d) != want {
		return errDigest
	}
	return nil
}

// Padding is how many zero bytes follow a data segment of n bytes.
func Padding(n int) int { return -n & 3 }

// noEOF: an end inside a PDU is never a clean end.
func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
