package cd

import (
	"errors"
	"slices"

	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// Bytes of struct virtio_scsi_req_cmd (VIRTIO 1.2 section 5.6.6.1) before the command, and before the sense data.
const (
	requestHeader  = 19
	responseHeader = 12
)

// response is what the controller says of a request, beside the drive's status.
type response uint8

const (
	responseOK        response = 0 // of task management: function complete
	responseOverrun   response = 1
	responseAborted   response = 2
	responseBadTarget response = 3
	responseReset     response = 4
	responseFailure   response = 9
	responseSucceeded response = 10
	responseRejected  response = 11
	responseWrongLUN  response = 12
)

const statusCheckCondition = 2

// Requests of the control queue (section 5.6.6.2), and the functions of task management.
const (
	controlTask      = 0
	controlQuery     = 1
	controlSubscribe = 2

	abortTask    = 0
	abortTaskSet = 1
	clearTaskSet = 3
	resetNexus   = 4
	resetUnit    = 5
	queryTask    = 6
	queryTaskSet = 7
)

// reply is where a command's answer goes.
type reply struct {
	Head     uint16
	Response []virtio.Segment
	Room     int // bytes of the command's data buffer
}

// address reads the lun field of a request: whether it names our target, and whether it names the drive there.
func address(lun []byte) (target, unit bool) {
	target = lun[0] == 1 && lun[1] == 0
	return target, target && lun[2]&^0x40 == 0 && lun[3] == 0 // flat or peripheral addressing
}

// command serves a chain of the request queue. An error is a rule that the driver broke.
func (d *Device) command(c virtio.Chain) error {
	if d.SenseSize > fieldMax || d.CDBSize > fieldMax {
		return errors.New("SCSI command or sense data of an impossible size")
	}
	inSize, outSize := requestHeader+int(d.CDBSize), responseHeader+int(d.SenseSize)
	front, from := blk.Split(c.Readable, inSize)
	back, into := blk.Split(c.Writable, outSize)
	in, err := virtio.Gather(d.Transport.Mem(), front)
	if err != nil {
		return err
	}
	if len(in) < inSize || virtio.Bytes(back) < outSize {
		return errors.New("SCSI request without a whole header or room for its response")
	}
	to := reply{Head: c.Head, Response: back, Room: virtio.Bytes(from) + virtio.Bytes(into)}
	var cmd cdb
	copy(cmd[:], in[requestHeader:])
	var o outcome
	switch target, unit := address(in); {
	case len(from) > 0 && len(into) > 0: // VIRTIO_SCSI_F_INOUT isn't offered
		return d.answer(to, responseFailure, sense{}, 0)
	case !target:
		return d.answer(to, responseBadTarget, sense{}, 0)
	case unit:
		o = d.Drive.execute(cmd)
	default:
		o = noUnit(cmd)
	}
	n := len(o.data) + int(o.count)*BlockSize
	if n > virtio.Bytes(into) {
		return d.answer(to, responseOverrun, sense{}, 0)
	}
	if o.count > 0 {
		into, _ = blk.Split(into, n)
		return d.begin(read{Tag: le.Uint64(in[8:]), Reply: to, Len: n, Sector: d.Drive.sector(o.first), Rest: into})
	}
	if _, err := virtio.Scatter(d.Transport.Mem(), into, o.data); err != nil {
		return err
	}
	return d.answer(to, responseOK, o.sense, n)
}

// answer returns a command to the driver, without an interrupt. n bytes of data are in its buffer.
func (d *Device) answer(to reply, r response, s sense, n int) error {
	b := make([]byte, virtio.Bytes(to.Response))
	le.PutUint32(b[4:], uint32(to.Room-n))
	b[11] = uint8(r)
	if s != (sense{}) {
		b[10] = statusCheckCondition
		le.PutUint32(b, uint32(copy(b[responseHeader:], s.data())))
	}
	return d.use(requestQueue, to.Head, to.Response, b, n)
}

// use writes a response, and returns its chain with n bytes of data behind that. A device that rests leaves the guest's memory alone.
func (d *Device) use(q int, head uint16, into []virtio.Segment, b []byte, n int) error {
	t := &d.Transport
	if !t.Ready(q) {
		return nil
	}
	if _, err := virtio.Scatter(t.Mem(), into, b); err != nil {
		return err
	}
	t.Use(q, virtio.Elem{Head: head, Len: uint32(len(b) + n)})
	return nil
}

// control serves a chain of the control queue. An error is a rule that the driver broke.
func (d *Device) control(c virtio.Chain) error {
	const taskSize, eventsSize = 24, 16
	if d.Transport.Concurrent() { // the command that it is about may have come since Notify began
		d.take(requestQueue, d.command)
	}
	front, _ := blk.Split(c.Readable, taskSize)
	in, err := virtio.Gather(d.Transport.Mem(), front)
	if err != nil {
		return err
	}
	room := virtio.Bytes(c.Writable)
	if len(in) >= eventsSize {
		switch kind := le.Uint32(in); {
		case kind == controlTask && len(in) == taskSize && room >= 1:
			r := d.manage(le.Uint32(in[4:]), in[8:], le.Uint64(in[16:]))
			return d.use(controlQueue, c.Head, c.Writable, []byte{uint8(r)}, 0)
		case (kind == controlQuery || kind == controlSubscribe) && room >= 5:
			out := make([]byte, 5) // the drive sends no events by itself
			if target, _ := address(in[4:]); !target {
				out[4] = uint8(responseBadTarget)
			}
			return d.use(controlQueue, c.Head, c.Writable, out, 0)
		}
	}
	return errors.New("SCSI control request of an unknown kind, or cut short")
}

// manage carries out a function of task management (SAM-5 section 7). The commands that it ends are answered before it is.
func (d *Device) manage(function uint32, lun []byte, tag uint64) response {
	target, unit := address(lun)
	switch {
	case !target:
		return responseBadTarget
	case !unit && function != resetNexus:
		return responseWrongLUN
	}
	meant := func(r read) bool { return r.Tag == tag || function != abortTask && function != queryTask }
	how := responseAborted
	switch function {
	case queryTask, queryTaskSet:
		if slices.ContainsFunc(d.Reads, meant) {
			return responseSucceeded
		}
		return responseOK
	case resetNexus:
		how = responseReset
		d.Drive.reset(senseNexusLost)
	case resetUnit:
		how = responseReset
		d.Drive.reset(senseWasReset)
	case abortTask, abortTaskSet, clearTaskSet:
	default:
		return responseRejected
	}
	for i := slices.IndexFunc(d.Reads, meant); i >= 0; i = slices.IndexFunc(d.Reads, meant) {
		d.end(i, how, sense{}, 0)
	}
	return responseOK
}
