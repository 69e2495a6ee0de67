package iscsi

import (
	"fmt"
	"strconv"

	"github.com/duet-ft/duet/hvd/internal/pdu"
)

const maxText = pdu.MaxText

type (
	keyValue = pdu.KeyValue
	keyList  pdu.Keys
)

func (l keyList) get(key string) (string, bool) { return pdu.Keys(l).Get(key) }
func (l keyList) encode() []byte                { return pdu.Keys(l).Encode() }

func parseKeys(text []byte) (keyList, error) {
	l, err := pdu.ParseKeys(text)
	return keyList(l), err
}

func parsePairs(text []byte) (keyList, error) {
	l, err := pdu.ParsePairs(text)
	return keyList(l), err
}

// irrelevant is a target's answer to a key that means nothing beside others (RFC 7143, section 6.2): FirstBurstLength
// where there is no immediate data.
const irrelevant = "Irrelevant"

// number parses a numerical value (decimal, or hexadecimal with 0x) and checks
// its range.
func (l keyList) number(key string, lo, hi, missing int) (int, error) {
	s, ok := l.get(key)
	if !ok || s == irrelevant {
		return missing, nil
	}
	n, err := strconv.ParseUint(s, 0, 32)
	if err != nil || int(n) < lo || int(n) > hi {
		return 0, fmt.Errorf("target answers %s=%.40s; expected a number from %d to %d", key, s, lo, hi)
	}
	return int(n), nil
}

// yes parses a boolean value.
func (l keyList) yes(key string, missing bool) (bool, error) {
	s, ok := l.get(key)
	switch {
	case !ok, s == irrelevant:
		return missing, nil
	case s == "Yes":
		return true, nil
	case s == "No":
		return false, nil
	}
	return false, fmt.Errorf("target answers %s=%.40s; expected Yes or No", key, s)
}
