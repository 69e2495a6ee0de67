package stream

import (
	"encoding/json"
	"fmt"
)

// Disconnect has the VM's definition disconnect all its network cards, for a copy that must not
// meet its original. Fields that this release doesn't know stay.
func (h *Header) Disconnect() (err error) {
	var fields map[string]json.RawMessage
	var more struct {
		Cards []map[string]json.RawMessage `json:"more_nics"`
	}
	if json.Unmarshal(h.Definition, &fields) != nil || json.Unmarshal(h.Definition, &more) != nil {
		return fmt.Errorf("%w: its VM has no definition", ErrFormat)
	}
	for _, card := range append(more.Cards, fields) {
		if card == nil {
			return fmt.Errorf("%w: its VM's definition lacks a network card", ErrFormat)
		}
		card["disconnected"] = json.RawMessage("true")
	}
	if len(more.Cards) > 0 {
		fields["more_nics"], _ = json.Marshal(more.Cards) // They came from JSON.
	}
	h.Definition, err = json.Marshal(fields)
	return err
}
