package blk

// Answers is when a disk answers the guest's requests. It is a part of the machine's state, and changes by an input.
type Answers uint8

const (
	// Done has it answer a request when the volume has carried it out. All disks did before the other ways came.
	Done Answers = iota
	// Changes has it answer writes and discards when they are made. A flush is answered when the volume has all that came before.
	Changes
	// All has it answer flushes when they are made, too. Reads wait for their data in any case.
	All
	// Nothing has it take no more requests: they wait in the queue. It begins by itself when a guest writes MaxBytes at once.
	Nothing
)

// AtOnce reports whether a request is answered when it is made.
func (a Answers) AtOnce(o Op) bool {
	return o != OpRead && (a == All || a == Changes && o != OpFlush)
}

// Answer has the disk answer in another way from now on. What is in flight stays there.
func (d *Device) Answer(a Answers) {
	d.Answers = a
	if a != Nothing && d.waits() {
		d.Notify(0)
	}
}

// Answering is how the disk answers.
func (d *Device) Answering() Answers { return d.Answers }

// tell hands out a request that changes the disk as one that gets no completion. A driver that knows of no flushes takes each change for durable
// once it is answered (VIRTIO 1.2, section 5.2.6.2), so a flush follows.
func (d *Device) tell(r Request) {
	r.Told = true
	d.out(r)
	if d.told += r.load(); d.told >= MaxBytes {
		d.Answers = Nothing // until the host has seen what there is, and says how to go on
	}
	if r.Op != OpFlush && !d.Transport.Has(featureFlush) {
		d.out(Request{ID: d.NextID, Op: OpFlush, Told: true})
		d.NextID++
	}
}
