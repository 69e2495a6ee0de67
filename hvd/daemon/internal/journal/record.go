package journal

import (
	"encoding/json"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/recordfile"
	"github.com/duet-ft/duet/hvd/sumline"
)

// maxRecord is the length of the longest record, in bytes, with its line feed.
const maxRecord = recordfile.MaxRecord

// encode returns the record of a cleaned event, or nil if it can't be encoded.
func encode(e api.Event) []byte {
	text, err := json.Marshal(e)
	if err == nil && len(text)+sumline.Overhead > maxRecord {
		e.Divergence = nil // the event's text also describes the divergence
		text, err = json.Marshal(e)
	}
	if err != nil {
		return nil // unreachable: clean rejects times that JSON can't hold
	}
	return sumline.Append(nil, text)
}

func decode(text []byte) (e api.Event, ok bool) {
	if json.Unmarshal(text, &e) != nil {
		return e, false
	}
	return clean(e)
}
