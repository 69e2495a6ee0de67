package pdu

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
)

// MaxText limits the text of one negotiation step, over all continued PDUs.
const MaxText = 64 << 10

// KeyValue is one "key=value" of a text negotiation (RFC 7143, section 6.1).
type KeyValue = struct{ Key, Value string }

// Keys is a negotiation text.
type Keys []KeyValue

// Get returns the value of a key.
func (l Keys) Get(key string) (string, bool) {
	for _, kv := range l {
		if kv.Key == key {
			return kv.Value, true
		}
	}
	return "", false
}

// Encode joins the pairs, each closed by a zero byte.
func (l Keys) Encode() []byte {
	var b bytes.Buffer
	for _, kv := range l {
		b.WriteString(kv.Key)
		b.WriteByte('=')
		b.WriteString(kv.Value)
		b.WriteByte(0)
	}
	return b.Bytes()
}

// ParseKeys is the inverse of Encode. It refuses what RFC 7143 section 6.1
// refuses, except for values longer than 255 bytes, which CHAP needs.
func ParseKeys(text []byte) (Keys, error) {
	l, err := ParsePairs(text)
	if err != nil {
		return nil, err
	}
	seen := make(map[string]bool, len(l))
	for _, kv := range l {
		if seen[kv.Key] {
			return nil, fmt.Errorf("negotiation text holds %s twice", kv.Key)
		}
		seen[kv.Key] = true
	}
	return l, nil
}

// ParsePairs is ParseKeys for texts in which keys may come again: answers to
// SendTargets (RFC 7143, appendix C).
func ParsePairs(text []byte) (Keys, error) {
	if len(text) > MaxText {
		return nil, fmt.Errorf("negotiation text of %d bytes, at most %d", len(text), MaxText)
	}
	var l Keys
	for len(text) > 0 {
		item, rest, closed := bytes.Cut(text, []byte{0})
		text = rest
		if len(item) == 0 { // some targets pad with zero bytes
			continue
		}
		if !closed {
			return nil, errors.New("negotiation text isn't closed by a zero byte")
		}
		k, v, ok := strings.Cut(string(item), "=")
		if !ok || k == "" || len(k) > 63 {
			return nil, fmt.Errorf("negotiation text holds %.40q instead of key=value", item)
		}
		l = append(l, KeyValue{k, v})
	}
	return l, nil
}
