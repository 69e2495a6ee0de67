package chipset

import "errors"

// MouseBacklog is how many changes of the mouse's buttons can wait for the
// guest. Beyond it they merge, and the guest gets the last state.
const MouseBacklog = 64

// Commands that only the mouse has.
const (
	mouseScale1        = 0xe6
	mouseScale2        = 0xe7
	mouseSetResolution = 0xe8
	mouseStatus        = 0xe9
	mouseStream        = 0xea
	mousePoll          = 0xeb
	mouseEndWrap       = 0xec
	mouseWrap          = 0xee
	mouseRemote        = 0xf0
)

const (
	// Buttons as a packet has them.
	mouseLeft, mouseRight, mouseMiddle = 1, 2, 4

	mouseWithWheel = 3 // the ID of an IntelliMouse

	mouseStep      = 127   // counts in a packet at most: some drivers ignore the ninth bit
	mouseWheelStep = 7     // notches in a packet at most: some drivers read only four bits
	mouseFar       = 32767 // where counts that add up stop
)

// mouseKnock are the sample rates that switch the wheel on.
var mouseKnock = [3]uint8{200, 100, 80}

// MouseReport is a movement that waits for the guest, and the buttons after it.
type MouseReport struct {
	X, Y, Z int   // as in a packet: to the right, up, and the wheel towards the user
	Buttons uint8 // as in a packet
	Click   bool  // the buttons changed here, so later movements stay apart
}

// Mouse is the state of a PS/2 mouse with three buttons and a wheel, which speaks
// Microsoft's IntelliMouse protocol. It is part of an I8042. Resolution, sample
// rate and scaling are kept but change nothing: the guest gets the host's counts.
type Mouse struct {
	ID                            uint8 // 0, or 3 when packets have a fourth byte for the wheel
	Enabled, Remote, Wrap, Scaled bool
	Resolution                    uint8
	Rates                         [3]uint8      // the last sample rates, the present one last
	Awaits                        uint8         // the command that waits for its parameter; 0: none
	Last                          uint8         // what the guest read last, for a resend
	Buttons, Told                 uint8         // as they are, and as the guest has read them
	Answer                        []byte        `json:",omitempty"` // to the last command
	Packet                        []byte        `json:",omitempty"` // that the guest has begun to read
	At                            int           // its next byte
	Reports                       []MouseReport `json:",omitempty"`
}

func (m *Mouse) reset() {
	*m = Mouse{Buttons: m.Buttons}
	m.defaults()
}

func (m *Mouse) defaults() {
	m.Enabled, m.Remote, m.Scaled, m.Resolution, m.Rates = false, false, false, 2, [3]uint8{2: 100}
	m.forget()
}

// forget drops what waits. The buttons are made up for; see ready.
func (m *Mouse) forget() { m.Packet, m.At, m.Reports = nil, 0, nil }

func within(v, limit int) int { return max(-limit, min(v, limit)) }

func (m *Mouse) move(dx, dy, wheel int, buttons uint8) {
	buttons = buttons&1 | buttons&2<<1 | buttons&4>>1 // middle and right change places
	click := buttons != m.Buttons
	m.Buttons = buttons
	if m.ID != mouseWithWheel {
		wheel = 0
	}
	if m.Wrap || !m.Enabled && !m.Remote || dx == 0 && dy == 0 && wheel == 0 && !click {
		return
	}
	if n := len(m.Reports); n == 0 || m.Reports[n-1].Click && n < MouseBacklog {
		m.Reports = append(m.Reports, MouseReport{})
	}
	r := &m.Reports[len(m.Reports)-1]
	r.X = within(r.X+within(dx, mouseFar), mouseFar)
	r.Y = within(r.Y-within(dy, mouseFar), mouseFar)
	r.Z = within(r.Z-within(wheel, mouseFar), mouseFar)
	r.Buttons, r.Click = buttons, r.Click || click
}

// ready says whether there is a byte to read.
func (m *Mouse) ready() bool {
	streams := m.Enabled && !m.Remote && !m.Wrap && m.Awaits == 0
	return len(m.Answer) > 0 || streams && (len(m.Packet) > 0 || len(m.Reports) > 0 || m.Told != m.Buttons)
}

// read takes the next byte of a mouse that is ready.
func (m *Mouse) read() uint8 {
	if len(m.Answer) > 0 {
		m.Last, m.Answer = m.Answer[0], m.Answer[1:]
		return m.Last
	}
	m.begin()
	m.Last = m.Packet[m.At]
	if m.At++; m.At == len(m.Packet) {
		m.finish()
	}
	return m.Last
}

// begin makes a packet if there is none. A long movement takes several, and
// only the last one changes the buttons: a click is where the pointer arrives.
func (m *Mouse) begin() {
	if len(m.Packet) > 0 {
		return
	}
	x, y, z, buttons := 0, 0, 0, m.Buttons
	if len(m.Reports) > 0 {
		r := &m.Reports[0]
		x, y, z, buttons = within(r.X, mouseStep), within(r.Y, mouseStep), within(r.Z, mouseWheelStep), m.Told
		r.X, r.Y, r.Z = r.X-x, r.Y-y, r.Z-z
		if r.X == 0 && r.Y == 0 && r.Z == 0 {
			buttons, m.Reports = r.Buttons, m.Reports[1:]
		}
	}
	m.Packet = []byte{buttons | 8 | bit(x < 0, 4) | bit(y < 0, 5), uint8(x), uint8(y)}
	if m.ID == mouseWithWheel {
		m.Packet = append(m.Packet, uint8(z))
	}
}

// finish says that the guest has the packet.
func (m *Mouse) finish() { m.Told, m.Packet, m.At = m.Packet[0]&7, nil, 0 }

// write takes a byte from the guest, and always leaves an answer. It breaks a
// packet off, and drivers drop the part that they have; so that comes again whole.
func (m *Mouse) write(v uint8) {
	awaits := m.Awaits
	m.Awaits, m.At = 0, 0
	switch {
	case v == ps2Reset:
		m.reset()
		m.Answer = []byte{ps2Ack, ps2Passed, m.ID}
	case m.Wrap && v != mouseEndWrap:
		m.Answer = []byte{v}
	case awaits == mouseSetResolution:
		m.Resolution = v
		m.Answer = append(m.Answer, ps2Ack)
	case awaits == ps2SetRate:
		if m.Rates = [3]uint8{m.Rates[1], m.Rates[2], v}; m.Rates == mouseKnock {
			m.ID = mouseWithWheel
			m.forget()
		}
		m.Answer = append(m.Answer, ps2Ack)
	default:
		m.Answer = m.command(v)
	}
}

// command refuses what it doesn't know, so that drivers' searches for touchpads end at once.
func (m *Mouse) command(v uint8) (answer []byte) {
	switch v {
	case mouseScale1, mouseScale2:
		m.Scaled = v == mouseScale2
	case mouseSetResolution, ps2SetRate:
		m.Awaits = v
	case mouseStatus:
		status := bit(m.Remote, 6) | bit(m.Enabled, 5) | bit(m.Scaled, 4) |
			bit(m.Buttons&mouseLeft != 0, 2) | bit(m.Buttons&mouseMiddle != 0, 1) | bit(m.Buttons&mouseRight != 0, 0)
		return []byte{ps2Ack, status, m.Resolution, m.Rates[2]}
	case mouseStream, mouseRemote:
		m.Remote = v == mouseRemote
		m.forget()
	case mouseWrap, mouseEndWrap:
		m.Wrap = v == mouseWrap
		m.forget()
	case mousePoll:
		m.begin()
		answer = append([]byte{ps2Ack}, m.Packet...)
		m.finish()
		return answer
	case ps2Identify:
		return []byte{ps2Ack, m.ID}
	case ps2Enable:
		m.Enabled = true
	case ps2Disable:
		m.Enabled = false
		m.forget()
	case ps2Defaults:
		m.defaults()
	case ps2Resend:
		return []byte{m.Last}
	default:
		return []byte{ps2Resend}
	}
	return []byte{ps2Ack}
}

func (m *Mouse) validate() error {
	if m.ID != 0 && m.ID != mouseWithWheel || m.Buttons|m.Told > 7 {
		return errors.New("mouse: unknown ID or button")
	}
	if len(m.Reports) > MouseBacklog || len(m.Answer) > 5 || len(m.Packet) > 4 || m.At < 0 || m.At >= max(len(m.Packet), 1) {
		return errors.New("mouse: more waits than fits")
	}
	for _, r := range m.Reports {
		if r.Buttons > 7 || min(r.X, r.Y, r.Z) < -mouseFar || max(r.X, r.Y, r.Z) > mouseFar {
			return errors.New("mouse: movement or button out of range")
		}
	}
	return nil
}
