package native

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Fast has a host bypass the lab's switches, which would be all that a benchmark measures. Such a
// host can be killed, but freezing it or pulling a cable doesn't stop the frames of its Ends.
type Fast struct {
	// Portal is where the host expects its volume. It becomes an address of the host's loopback.
	Portal netip.AddrPort
}

// APISocket in a host's /perm is a Unix socket that leads to its API.
const APISocket = "api.sock"

// APISocket returns the path of that socket on this computer.
func (m *Machine) APISocket() string { return filepath.Join(m.perm, APISocket) }

// Ends are what the init of a Fast host hands to this process. The taps have checksum and
// segmentation offloads, as NICs with TSO and GRO do, and a virtio_net_hdr of 12 bytes per frame.
type Ends struct {
	Cable   *os.File     // the tap of the second NIC
	Clients *os.File     // a further port of the bridge
	Volume  net.Listener // at Fast.Portal
}

// receiveEnds reads init's first message: one byte, with the descriptors in the order of Ends.
func receiveEnds(control *os.File) (*Ends, error) {
	const count = 3
	oob := make([]byte, unix.CmsgSpace(4*count))
	_, n, _, _, err := unix.Recvmsg(int(control.Fd()), make([]byte, 1), oob, unix.MSG_CMSG_CLOEXEC)
	if err != nil {
		return nil, err
	}
	messages, err := unix.ParseSocketControlMessage(oob[:n])
	if err != nil || len(messages) != 1 {
		return nil, errors.Join(errors.New("init has sent no descriptors"), err)
	}
	fds, err := unix.ParseUnixRights(&messages[0])
	if err != nil || len(fds) != count {
		return nil, errors.Join(fmt.Errorf("init has sent %d descriptors", len(fds)), err)
	}
	listener := os.NewFile(uintptr(fds[2]), "volume")
	defer listener.Close()
	e := &Ends{Cable: os.NewFile(uintptr(fds[0]), "cable"), Clients: os.NewFile(uintptr(fds[1]), "clients")}
	e.Volume, err = net.FileListener(listener)
	return e, err
}

func (e *Ends) close() {
	if e != nil {
		e.Cable.Close()
		e.Clients.Close()
		e.Volume.Close()
	}
}
