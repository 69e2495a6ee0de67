package core

// ID names a volume, a disk or a witness. It is random, and never zero.
type ID [16]byte

// Claim asks that Disk may continue alone after Term. Only Voter may grant it.
type Claim struct {
	Disk, Voter ID
	Term        uint64
}

// Witness is all that a witness stores: the disk to which it has granted its latest term.
type Witness struct {
	ID, Disk ID
	Term     uint64
}

// Vote is rule R4. A grant may be used once next is durable, even if next is unchanged.
func (w Witness) Vote(c Claim) (next Witness, granted bool) {
	if c.Voter != w.ID {
		return w, false
	}
	if c.Term > w.Term {
		w.Term, w.Disk = c.Term, c.Disk
	}
	return w, c.Term == w.Term && c.Disk == w.Disk
}

// Lacks reports whether the witness could still grant the claim's term to another disk.
func (w Witness) Lacks(c Claim) bool { return c.Voter == w.ID && w.Term < c.Term }
