package journal

import (
	"encoding/json"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/recordfile"
	"github.com/duet-ft/duet/hvd/sumline"
)

// maxRecord is the length of the longest record, in bytes, with its line feed.
const maxRecord = recordfile.MaxRecord

// encode makes the record of a clean event; nil of one that no record can hold.
func encode(e api.Event) []byte {
	text, err := json.Marshal(e)
	if err == nil && len(text)+sumline.Overhead > maxRecord {
		e.Divergence = nil // what differs is in the line, too
		text, err = json.Marshal(e)
	}
	if err != nil {
		return nil // never: clean lets no time in that JSON can't hold
	}
	return sumline.Append(nil, text)
}

// decode returns the event of a record's text, if it has one.
func decode(text []byte) (e api.Event, ok bool) {
	if json.Unmarshal(text, &e) != nil {
		return e, false
	}
	return clean(e)
}
