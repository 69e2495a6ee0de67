package hostcfg

// Mirror says that the hosts keep a volume on their own disks. Each host finds its disk by the ID.
type Mirror struct {
	// ID is the volume's, 32 hex digits.
	ID string `json:"id" example:"\"8f14e45fceea167a5a36dedd4bea2543\""`
	// Witness casts the third vote; nil means that the host with the first name holds it.
	Witness *Witness `json:"witness,omitempty"`
}

// Witness is either a LUN, or a computer that runs duet witness.
type Witness struct {
	// LUN is a small logical unit that serves no other purpose.
	LUN *Volume `json:"lun,omitempty"`
	// Address is the "address:port" of duet witness.
	Address string `json:"address,omitempty" example:"\"192.0.2.7:7444\""`
	// Code is what duet witness prints. It pins that program's key and authenticates the hosts.
	Code string `json:"code,omitempty" settings:"secret"`
}
