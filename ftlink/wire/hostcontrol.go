package wire

// What the hellos say on the hosts' own link.
const (
	// HostsVM stands in Hello.VM, in place of a VM's UUID.
	HostsVM = "hosts"
	// HostRole is Hello.Role of a host that takes HostControl frames. A host of the first releases says no role, and would
	// end the stream at the first frame.
	HostRole = "listens and obeys"
)

// HostControl is the payload of a Control frame on the hosts' own link: one of its fields. Fields are of version 3. A
// receiver skips those that it doesn't know.
//
// State is the type of what a host tells of itself, and Outage that of a time in which a VM was down or unprotected. Both
// are also in the API, which has their fields (hvd/api.Partner and Outage).
type HostControl[State, Outage any] struct {
	State   *State   `json:"state,omitempty"`   // how the sender is
	Order   *Order   `json:"order,omitempty"`   // have something done to a VM that runs at the receiver's
	Outcome *Outcome `json:"outcome,omitempty"` // how an order went
	Outages []Outage `json:"outages,omitempty"` // of VMs on the sender, as its events show them; the last 50
	Fitness *Fitness `json:"fitness,omitempty"` // of the sender; older releases send none
	// Part is a piece of a Body that is too large for a frame. The last one comes with the Order or
	// Outcome. Other messages may come in between, but no parts of another Body.
	Part []byte `json:"part,omitempty"`
}

// Fitness says whether a host is fit to run VMs. One that doesn't know yet is not Fit, and has no
// Reason.
type Fitness struct {
	Fit    bool   `json:"fit,omitempty"`
	Reason string `json:"reason,omitempty"` // why it is unfit: hvd/api.Reason
	Why    string `json:"why,omitempty"`    // the same for people
	// Gateway is the address that the host probes, if any. Answered and Missed count the latest
	// probes with the same result, up to five; one of them is 0.
	Gateway  string `json:"gateway,omitempty"`
	Answered int    `json:"answered,omitempty"`
	Missed   int    `json:"missed,omitempty"`
}

// Order is what a user wants of a VM that runs on the other host.
type Order struct {
	N  uint64 `json:"n"`  // number of the order on this stream, from 1 on
	VM string `json:"vm"` // its name
	// Action is shutdown, stop or switchover; "give way": change none of its disks for a while;
	// "reread": its definition has changed; "echo": only answer. Any other is the name of a call
	// between the daemons, with its argument as JSON in Body.
	Action string `json:"action"`
	Body   string `json:"body,omitempty"`
}

// Outcome answers an Order.
type Outcome struct {
	N      uint64 `json:"n"`      // the order's
	Status int    `json:"status"` // of HTTP; 200: it is done
	Error  string `json:"error,omitempty"`
	// Reason is why, for programs: hvd/api.Reason. Hosts of the first release tell none.
	Reason string `json:"reason,omitempty"`
	// Known tells a call's own status 404 from that for an unknown Action.
	Known bool `json:"known,omitempty"`
	// Body is the result of a call, as JSON.
	Body string `json:"body,omitempty"`
}

// Frame encodes c. The error says that it is longer than a frame of its type may be.
func (c HostControl[State, Outage]) Frame() (Frame, error) { return jsonFrame(TypeControl, c) }

// ParseHostControl decodes a Control frame of the hosts' own link. The error wraps ErrFrame.
func ParseHostControl[State, Outage any](f Frame) (HostControl[State, Outage], error) {
	var c HostControl[State, Outage]
	err := parseJSON(f, TypeControl, &c)
	return c, err
}
