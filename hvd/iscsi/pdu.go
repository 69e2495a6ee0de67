package iscsi

import (
	"encoding/binary"

	"github.com/duet-ft/duet/hvd/internal/pdu"
)

// opcode is the kind of a PDU (RFC 7143, section 11.2.1.2).
type opcode byte

// From the initiator below 0x20, from the target from 0x20 on.
const (
	opNopOut        opcode = pdu.OpNopOut
	opSCSICommand   opcode = pdu.OpSCSICommand
	opTaskRequest   opcode = pdu.OpTaskRequest
	opLoginRequest  opcode = pdu.OpLoginRequest
	opTextRequest   opcode = pdu.OpTextRequest
	opDataOut       opcode = pdu.OpDataOut
	opLogoutRequest opcode = pdu.OpLogoutRequest
	opNopIn         opcode = pdu.OpNopIn
	opSCSIResponse  opcode = pdu.OpSCSIResponse
	opTaskResponse  opcode = pdu.OpTaskResponse
	opLoginResponse opcode = pdu.OpLoginResponse
	opTextResponse  opcode = pdu.OpTextResponse
	opDataIn        opcode = pdu.OpDataIn
	opLogoutReply   opcode = pdu.OpLogoutReply
	opR2T           opcode = pdu.OpR2T
	opAsync         opcode = pdu.OpAsync
	opReject        opcode = pdu.OpReject
)

const (
	headerLen = pdu.HeaderLen
	// noTag is the reserved value of both kinds of tags.
	noTag = pdu.NoTag

	flagImmediate = pdu.FlagImmediate

	flagFinal     = pdu.FlagFinal
	flagRead      = pdu.FlagRead
	flagWrite     = pdu.FlagWrite
	flagOverflow  = pdu.FlagOverflow
	flagUnderflow = pdu.FlagUnderflow
	flagStatus    = pdu.FlagStatus

	flagTransit  = pdu.FlagTransit
	flagContinue = pdu.FlagContinue
)

// header is the basic header segment of a PDU; the layout is in the package
// comment.
type header [headerLen]byte

func (h *header) raw() *pdu.Header              { return (*pdu.Header)(h) }
func (h *header) op() opcode                    { return opcode(h.raw().Op()) }
func (h *header) has(f byte) bool               { return h.raw().Has(f) }
func (h *header) ahsLen() int                   { return h.raw().AHSLen() }
func (h *header) dataLen() int                  { return h.raw().DataLen() }
func (h *header) setDataLen(n int)              { h.raw().SetDataLen(n) }
func (h *header) u32(at int) uint32             { return h.raw().U32(at) }
func (h *header) put32(at int, v uint32)        { h.raw().Put32(at, v) }
func (h *header) put64(at int, v uint64)        { binary.BigEndian.PutUint64(h[at:], v) }
func (h *header) itt() uint32                   { return h.u32(16) }
func (h *header) transferTag() uint32           { return h.u32(20) }
func (h *header) statSN() uint32                { return h.u32(24) }
func (h *header) expCmdSN() uint32              { return h.u32(28) }
func (h *header) maxCmdSN() uint32              { return h.u32(32) }
func (h *header) bufferOffset() uint32          { return h.u32(40) }
func (h *header) desiredLength() uint32         { return h.u32(44) }
func (h *header) status() (response, scsi byte) { return h[2], h[3] }

// framing is what both sides agreed on about the shape of PDUs.
type framing struct {
	headerDigest, dataDigest bool
	// maxData limits the data segment of a PDU that we accept: our
	// MaxRecvDataSegmentLength.
	maxData int
}

func (f framing) codec() pdu.Framing {
	return pdu.Framing{HeaderDigest: f.headerDigest, DataDigest: f.dataDigest, MaxData: f.maxData}
}

func (f framing) readHeader(r *pdu.Receiver, h *header) error {
	return f.codec().ReadHeader(r, h.raw())
}

func (f framing) readData(r *pdu.Receiver, h *header, p []byte) error {
	return f.codec().ReadData(r, h.raw(), p)
}

func (f framing) write(w *pdu.Sender, h *header, data []byte) error {
	return f.codec().Write(w, h.raw(), data)
}

// after says that a comes after b in serial number arithmetic (RFC 1982, 32
// bits), in which all of iSCSI's sequence numbers live.
func after(a, b uint32) bool { return int32(a-b) > 0 }
