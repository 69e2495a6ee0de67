package vm

// bare gives a shared part the method of lockstep, without a machine.
func bare(e *engine) *replaying {
	r := &replaying{engine: e}
	e.own = r
	return r
}

func (e *Engine) replaying() *replaying { return e.method.(*replaying) }

func (e *Engine) checkpointing() *checkpointing { return e.method.(*checkpointing) }
