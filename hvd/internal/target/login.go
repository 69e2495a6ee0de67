package target

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/internal/pdu"
)

const (
	// loginTimeout frees the place of a connection that never logs in.
	loginTimeout  = time.Minute
	maxLoginSteps = 16
	maxName       = 223 // bytes of an iSCSI name
	stageFull     = 3   // the full feature phase
)

// Status of a login response (RFC 7143, section 11.13.5).
const (
	loginBadRequest  = 0x0200
	loginAuthFailed  = 0x0201
	loginNotFound    = 0x0203
	loginBadVersion  = 0x0205
	loginMissingName = 0x0207
	loginBadType     = 0x0209
	loginNoSession   = 0x020a
)

var (
	errProtocol = errors.New("the initiator has broken the protocol")
	errEnded    = errors.New("the session has ended")
)

// terms are the results of a negotiation.
type terms struct {
	initiator                string
	headerDigest, dataDigest bool
	maxSend, maxBurst        int // bytes of one PDU to the initiator, and of one sequence
	declared                 bool
}

// fixedKeys are the keys whose result doesn't depend on the initiator's value.
var fixedKeys = map[string]string{
	"InitialR2T": "Yes", "DataPDUInOrder": "Yes", "DataSequenceInOrder": "Yes",
	"MaxConnections": "1", "MaxOutstandingR2T": "1", "ErrorRecoveryLevel": "0",
	"DefaultTime2Retain": "0", "IFMarker": "No", "OFMarker": "No",
}

// negotiate answers the keys of one login request, or returns the status that refuses it.
func (n *terms) negotiate(target string, stage byte, text []byte) (reply pdu.Keys, status uint16) {
	keys, err := pdu.ParseKeys(text)
	if err != nil {
		return nil, loginBadRequest
	}
	add := func(key, value string) { reply = append(reply, pdu.KeyValue{Key: key, Value: value}) }
	if n.initiator == "" {
		n.initiator, _ = keys.Get("InitiatorName")
		name, _ := keys.Get("TargetName")
		switch kind, ok := keys.Get("SessionType"); {
		case ok && kind != "Normal":
			return nil, loginBadType
		case n.initiator == "" || len(n.initiator) > maxName || name == "":
			return nil, loginMissingName
		case !strings.EqualFold(name, target):
			return nil, loginNotFound
		}
		add("TargetPortalGroupTag", "1")
	}
	for _, kv := range keys {
		value, status := n.answer(kv.Key, kv.Value)
		if status != 0 {
			return nil, status
		}
		if value != "" {
			add(kv.Key, value)
		}
	}
	if stage == 1 && !n.declared {
		n.declared = true
		add("MaxRecvDataSegmentLength", strconv.Itoa(MaxTransfer))
	}
	return reply, 0
}

// answer returns the target's value for a key, which is empty for a declaration.
func (n *terms) answer(key, value string) (string, uint16) {
	offers := strings.Split(value, ",")
	switch key {
	case "InitiatorName", "InitiatorAlias", "TargetName", "SessionType":
		return "", 0
	case "ImmediateData", "DefaultTime2Wait":
		return value, 0
	case "AuthMethod":
		if !slices.Contains(offers, "None") {
			return "", loginAuthFailed
		}
		return "None", 0
	case "HeaderDigest", "DataDigest":
		i := slices.IndexFunc(offers, func(s string) bool { return s == "None" || s == "CRC32C" })
		if i < 0 {
			return "Reject", 0
		}
		if on := offers[i] == "CRC32C"; key == "HeaderDigest" {
			n.headerDigest = on
		} else {
			n.dataDigest = on
		}
		return offers[i], 0
	case "MaxRecvDataSegmentLength", "MaxBurstLength", "FirstBurstLength":
		size, err := strconv.ParseUint(value, 0, 24)
		if err != nil || size < 512 {
			return "", loginBadRequest
		}
		size = min(size, MaxTransfer)
		switch key {
		case "MaxRecvDataSegmentLength":
			n.maxSend = int(size)
			return "", 0
		case "MaxBurstLength":
			n.maxBurst = int(size)
		}
		return strconv.FormatUint(size, 10), 0
	}
	if fixed, ok := fixedKeys[key]; ok {
		return fixed, 0
	}
	return "NotUnderstood", 0
}

// login takes the connection to the full feature phase.
func (s *session) login() error {
	defer time.AfterFunc(loginTimeout, s.end).Stop()
	s.terms = terms{maxSend: 8192, maxBurst: 256 << 10}
	s.framing = pdu.Framing{MaxData: pdu.MaxText}
	for range maxLoginSteps {
		var h pdu.Header
		if err := s.framing.ReadHeader(s.in, &h); err != nil {
			return err
		}
		if h.Op() != pdu.OpLoginRequest {
			return errProtocol
		}
		text, err := s.readData(&h)
		if err != nil {
			return err
		}
		s.expCmdSN = h.U32(24)
		r := replyTo(&h, pdu.OpLoginResponse)
		copy(r[8:14], h[8:14])
		r[1] = h[1] & 0x0c
		var reply pdu.Keys
		status := checkLogin(&h)
		if status == 0 {
			reply, status = s.negotiate(s.cfg.Name, h[1]>>2&3, text)
		}
		if status == 0 && h.Has(pdu.FlagTransit) {
			r[1] = h[1] & 0x8f
		}
		done := r[1]&3 == stageFull
		if done {
			if err := s.reinstate(h[8:14], r[14:16]); err != nil {
				return err
			}
		}
		binary.BigEndian.PutUint16(r[36:], status)
		if err := s.send(&r, reply.Encode()); err != nil || status != 0 {
			return errEnded
		}
		if done {
			s.framing = pdu.Framing{HeaderDigest: s.headerDigest, DataDigest: s.dataDigest, MaxData: MaxTransfer}
			return nil
		}
	}
	return errProtocol
}

// checkLogin returns the status that refuses a login request for its header, or 0.
func checkLogin(h *pdu.Header) uint16 {
	stage, next := h[1]>>2&3, h[1]&3
	switch {
	case h[3] != 0:
		return loginBadVersion
	case h[14] != 0 || h[15] != 0: // a second connection of a session
		return loginNoSession
	case stage > 1, h.Has(pdu.FlagContinue), h.Has(pdu.FlagTransit) && (next <= stage || next == 2):
		return loginBadRequest
	}
	return 0
}

// reinstate ends the older sessions of this initiator port, and waits until none of their commands
// can execute any more (RFC 7143, section 6.3.5). It fills in the new session's handle.
func (s *session) reinstate(isid, tsih []byte) error {
	port := fmt.Sprintf("%s,i,0x%x", strings.ToLower(s.initiator), isid)
	s.mu.Lock()
	s.port = port
	s.logins++
	s.number = s.logins
	binary.BigEndian.PutUint16(tsih, uint16(s.number%0xffff+1))
	s.mu.Unlock()
	s.endSessions(func(o *session) bool { return o.port == port && o.number < s.number })
	s.mu.Lock()
	err := s.awaitActive(func(k *task) bool { return k.port == port })
	s.mu.Unlock()
	if err != nil {
		return err
	}
	// On a deposed leader, the port's real session would go on elsewhere.
	return s.confirm()
}
