package session

// Buffers is how many bytes a Conn holds at most: queued or being packed, in buffers that are about
// half full at worst, and kept to be sent again.
func Buffers() uint64 { return 2*maxQueue + maxSent }
