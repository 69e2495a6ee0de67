package bochs

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/image/lab/ether"
)

// The network card speaks VDE's protocol, the only one of Bochs' that takes neither root nor a port (Bochs, iodev/network/eth_vde.cc). It tells
// the address of its datagram socket on a stream, and is told ours. Bochs names that socket after its process, so a machine has one card.
const (
	vdeFile     = "vde" // in the machine's directory: Bochs takes a name of 15 bytes at most
	pathLength  = 108   // of struct sockaddr_un
	atPath      = 14    // of the request: behind magic, version, type and the address family
	requestSize = 124
)

// NIC is a network card, an Intel e1000. It receives a thousand frames a second at most.
type NIC struct {
	MAC    string
	Socket string // of its ether.Port
}

// wire carries frames between a card and its port.
type wire struct {
	control *net.UnixListener
	data    *net.UnixConn
	port    net.Conn
}

// plug listens for the card of a machine in dir. The sockets lie beside the port's, whose path is short enough.
func plug(dir string, nic NIC) (w *wire, err error) {
	w = &wire{}
	control, data := nic.Socket+"c", nic.Socket+"d"
	var errs [4]error
	w.control, errs[0] = net.ListenUnix("unix", &net.UnixAddr{Name: control})
	w.data, errs[1] = net.ListenUnixgram("unixgram", &net.UnixAddr{Name: data})
	w.port, errs[2] = net.Dial("unix", nic.Socket)
	errs[3] = os.Symlink(control, filepath.Join(dir, vdeFile))
	if err := errors.Join(errs[:]...); err != nil {
		w.close()
		return nil, err
	}
	go w.serve()
	return w, nil
}

// serve answers the card's request, and carries frames until the wire is closed. A card that fails here ends Bochs, which says why.
func (w *wire) serve() {
	conn, err := w.control.Accept()
	if err != nil {
		return
	}
	defer conn.Close()
	request, answer := make([]byte, requestSize), make([]byte, 2+pathLength)
	if _, err := io.ReadFull(conn, request); err != nil {
		return
	}
	binary.NativeEndian.PutUint16(answer, unix.AF_UNIX)
	copy(answer[2:], w.data.LocalAddr().String())
	if _, err := conn.Write(answer); err != nil {
		return
	}
	card := &net.UnixAddr{Name: "@" + string(request[atPath+1:atPath+pathLength]), Net: "unixgram"} // abstract, with all its zeros
	go func() {
		for from := bufio.NewReader(w.port); ; {
			frame, err := ether.ReadFrame(from)
			if err != nil {
				return
			}
			_, _ = w.data.WriteToUnix(frame, card) // lost, as on a wire
		}
	}()
	for frame := make([]byte, ether.MaxFrame); ; {
		n, err := w.data.Read(frame)
		if err != nil {
			return
		}
		_, _ = w.port.Write(ether.AppendFrame(nil, frame[:n])) // the same
	}
}

// close unplugs the card. The wire may be nil, or made in part.
func (w *wire) close() {
	if w == nil {
		return
	}
	if w.control != nil {
		w.control.Close()
	}
	if w.data != nil {
		w.data.Close()
		os.Remove(w.data.LocalAddr().String())
	}
	if w.port != nil {
		w.port.Close()
	}
}
