package localdisk

import (
	"encoding/binary"
	"fmt"
	"strings"
)

// The functions of this file turn a disk's answer into api.LocalDisk.Health. They return false if
// the answer has no verdict.

const (
	nvmeLogSize    = 512
	exceptionsPage = 0x2f
	// wornPercent leaves time to replace both disks, which get equal writes and wear out together.
	wornPercent     = 90
	predictsFailure = "it predicts its own failure (SMART)"
)

// nvmeWarnings are the bits of the log's Critical Warning field, from the lowest.
var nvmeWarnings = [...]string{
	"its spare blocks are nearly used up",
	"its temperature is out of range",
	"its reliability is degraded",
	"it has become read-only",
	"its protection against power loss has failed",
}

func nvmeHealth(log []byte) (string, bool) {
	if len(log) < nvmeLogSize {
		return "", false
	}
	critical, spare, threshold, used := log[0], log[3], log[4], log[5]
	if spare < threshold && threshold <= 100 { // Higher thresholds are reserved values.
		critical |= 1
	}
	var found []string
	for bit, text := range nvmeWarnings {
		if critical&(1<<bit) != 0 {
			found = append(found, text)
		}
	}
	if critical>>len(nvmeWarnings) != 0 {
		found = append(found, fmt.Sprintf("it reports the critical warning %#x", log[0]))
	}
	if used >= wornPercent {
		found = append(found, fmt.Sprintf("it has used %d%% of its rated writes", used))
	}
	switch n := binary.LittleEndian.Uint64(log[160:]); {
	case n == 1:
		found = append(found, "it has had a media error")
	case n > 1:
		found = append(found, fmt.Sprintf("it has had %d media errors", n))
	}
	return strings.Join(found, ", and "), true
}

// scsiHealth reads the Informational Exceptions page, whose parameter 0 begins with a sense code.
func scsiHealth(log []byte) (string, bool) {
	if len(log) < 10 || log[0]&0x3f != exceptionsPage || log[4] != 0 || log[5] != 0 || log[7] < 2 {
		return "", false
	}
	switch code, qualifier := log[8], log[9]; {
	case code == 0x5d && qualifier != 0xff: // FFh is a test.
		return predictsFailure, true
	case code == 0x0b && qualifier == 1:
		return nvmeWarnings[1], true
	case code == 0x0b:
		return fmt.Sprintf("it reports the SCSI warning 0B/%02X", qualifier), true
	}
	return "", true
}

// ataHealth reads the answer to SMART RETURN STATUS.
func ataHealth(sense []byte) (string, bool) {
	const failed = 0xa1 // These bits of the status are BSY, DF and ERR.
	switch status, mid, high := ataRegisters(sense); {
	case status&failed != 0:
		return "", false
	case mid == 0xf4 && high == 0x2c:
		return predictsFailure, true
	default:
		return "", mid == 0x4f && high == 0xc2
	}
}

// ataRegisters finds the status and two bytes of the LBA in sense data of either format.
func ataRegisters(sense []byte) (status, mid, high byte) {
	const statusReturn = 9
	switch {
	case len(sense) < 14:
	case inDescriptors(sense):
		for d := sense[8:]; len(d) >= 14; d = d[min(2+int(d[1]), len(d)):] {
			if d[0] == statusReturn {
				return d[13], d[9], d[11]
			}
		}
	case sense[12] == 0 && sense[13] == 0x1d: // ATA PASS THROUGH INFORMATION AVAILABLE
		return sense[4], sense[10], sense[11]
	}
	return 0, 0, 0
}

func inDescriptors(sense []byte) bool { return sense[0]&0x7f >= 0x72 }

func unitAttention(sense []byte) bool {
	if len(sense) < 3 {
		return false
	}
	if inDescriptors(sense) {
		return sense[1]&0xf == 6
	}
	return sense[2]&0xf == 6
}
