package journal

// Close writes out the events before the host powers off. Later ones are kept in memory only.
func (r *Reporter) Close() { r.events.Close() }
