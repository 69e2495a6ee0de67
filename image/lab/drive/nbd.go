package drive

import (
	"bufio"
	"encoding/binary"
	"io"
	"net"
	"sync"
)

// The part of the NBD protocol that QEMU needs: the oldstyle handshake and simple replies
// (NetworkBlockDevice/nbd, doc/proto.md).
const (
	serverMagic, oldstyleMagic = 0x4e42444d41474943, 0x00420281861253
	requestMagic, replyMagic   = 0x25609513, 0x67446698

	// features are HAS_FLAGS, SEND_FLUSH, SEND_FUA and SEND_WRITE_ZEROES.
	features = 1<<0 | 1<<2 | 1<<3 | 1<<6

	commandRead, commandWrite, commandDisconnect, commandFlush, commandZero = 0, 1, 2, 3, 6

	flagFUA = 1
	ioError = 5

	// maxLength is the most that one request covers, and queueDepth how many run at once.
	maxLength, queueDepth = 32 << 20, 256
)

type greeting struct {
	Magic, Style, Size uint64
	Features           uint32
	_                  [124]byte
}

type request struct {
	Magic          uint32
	Flags, Command uint16
	Cookie, Offset uint64
	Length         uint32
}

type reply struct {
	Magic, Error uint32
	Cookie       uint64
}

// send writes a header and its data.
func send(conn net.Conn, header any, data []byte) error {
	b, err := binary.Append(nil, binary.BigEndian, header)
	if err == nil {
		_, err = (&net.Buffers{b, data}).WriteTo(conn)
	}
	return err
}

func (d *Drive) accept() {
	for conn, err := d.listener.Accept(); err == nil; conn, err = d.listener.Accept() {
		d.mu.Lock()
		if d.pulled {
			conn.Close()
		} else {
			d.conns[conn] = true
			go d.serve(conn)
		}
		d.mu.Unlock()
	}
}

// serve answers a connection's requests, in any order. Those that wait at its end are dropped.
func (d *Drive) serve(conn net.Conn) {
	defer func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		conn.Close()
		delete(d.conns, conn)
		d.changed.Broadcast()
	}()
	if send(conn, greeting{Magic: serverMagic, Style: oldstyleMagic, Size: uint64(d.Size()), Features: features}, nil) != nil {
		return
	}
	var sending sync.Mutex
	queue := make(chan struct{}, queueDepth)
	for in := bufio.NewReaderSize(conn, 64<<10); ; {
		var r request
		if binary.Read(in, binary.BigEndian, &r) != nil || r.Magic != requestMagic || r.Command == commandDisconnect || r.Length > maxLength {
			return
		}
		data := make([]byte, r.Length)
		if r.Command == commandWrite {
			if _, err := io.ReadFull(in, data); err != nil {
				return
			}
		}
		queue <- struct{}{}
		go func() {
			defer func() { <-queue }()
			answer := reply{Magic: replyMagic, Cookie: r.Cookie}
			if d.execute(conn, r, data) != nil {
				answer.Error = ioError
			}
			if answer.Error != 0 || r.Command != commandRead {
				data = nil
			}
			sending.Lock()
			defer sending.Unlock()
			_ = send(conn, answer, data) // the reader sees a broken connection, too
		}()
	}
}
