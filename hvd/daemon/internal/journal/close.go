package journal

// Close flushes the events before the host powers off. Later ones are kept in memory only.
func (r *Reporter) Close() { r.events.Close() }
