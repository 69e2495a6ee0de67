package writecache

// An epoch of up to so many writes and bytes is small. A disk without FUA of its own flushes for
// each such write, so one sync is cheaper for a larger epoch.
const (
	fuaCommands = 4
	fuaBytes    = 256 << 10
)

// small reports whether the writes that were sent and those that wait are few enough for FUA.
func (e *epoch) small() bool {
	all := e.sent.plus(load{len(e.starts), e.unsent * SectorSize})
	return all.commands <= fuaCommands && all.bytes <= fuaBytes
}

// chooseFUA decides for the next writes of the oldest epoch between FUA and a sync at its end.
//
// A commit's write is sent before its flush has arrived, so an open epoch is expected to be like the
// last one. The first epoch after Again always ends with a sync: the target's cache may hold writes
// of an earlier process, which the guest has read and expects its flush to cover.
func (c *Cache) chooseFUA(e *epoch, writes []Command) {
	for i := range writes {
		e.sent = e.sent.plus(writes[i].load())
	}
	if !c.Limits.FUA || !c.synced || len(e.discards) > 0 || !e.small() || c.large && !e.closed {
		e.needsSync = true
	}
	for i := range writes {
		writes[i].FUA = !e.needsSync
	}
}
