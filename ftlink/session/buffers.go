package session

// Buffers is how many bytes a Conn holds at most: queued, being written, and kept to be sent again.
func Buffers() uint64 { return 2*maxQueue + maxSent }
