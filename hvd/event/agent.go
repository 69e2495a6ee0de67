package event

// AgentOf is the input of a request to qemu-guest-agent, which may be empty. frozen is the host's
// note that it may have frozen the guest's file systems: whoever takes over has to thaw them.
func AgentOf(request []byte, frozen bool) Entry {
	e := Entry{Kind: Agent, Data: request}
	if frozen {
		e.ID = 1
	}
	return e
}

// Agent is what AgentOf was given.
func (e Entry) Agent() (request []byte, frozen bool) { return e.Data, e.ID != 0 }
