package vm

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
)

// postgres is a client of one connection (PostgreSQL's documentation, chapter "Frontend/Backend Protocol"), without a password.
type postgres struct {
	net.Conn
	r *bufio.Reader
}

// openPostgres makes a client of the guest's PostgreSQL, which does what pgbench's script simple-update does.
func openPostgres(conn net.Conn, _ int) (transaction, error) {
	p := &postgres{conn, bufio.NewReader(conn)}
	const version = 3 << 16
	start := binary.BigEndian.AppendUint32(nil, version)
	start = append(start, "user\x00postgres\x00database\x00bench\x00\x00"...)
	if _, err := conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(start)+4)), start...)); err != nil {
		return nil, err
	}
	return p.update, p.ready()
}

// update is a transaction of pgbench --builtin=simple-update.
func (p *postgres) update(n int) error {
	account := 1 + n*7919%1000
	for _, query := range []string{
		"BEGIN",
		fmt.Sprintf("UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE aid = %d", account),
		fmt.Sprintf("SELECT abalance FROM pgbench_accounts WHERE aid = %d", account),
		fmt.Sprintf("INSERT INTO pgbench_history (tid, bid, aid, delta, mtime) VALUES (1, 1, %d, 1, CURRENT_TIMESTAMP)", account),
		"END",
	} {
		message := append([]byte{'Q'}, binary.BigEndian.AppendUint32(nil, uint32(len(query)+5))...)
		if _, err := p.Write(append(append(message, query...), 0)); err != nil {
			return err
		}
		if err := p.ready(); err != nil {
			return fmt.Errorf("%s: %w", query, err)
		}
	}
	return nil
}

// ready reads until the server waits for the next query.
func (p *postgres) ready() error {
	for {
		var head [5]byte
		if _, err := io.ReadFull(p.r, head[:]); err != nil {
			return err
		}
		body := make([]byte, binary.BigEndian.Uint32(head[1:])-4)
		if _, err := io.ReadFull(p.r, body); err != nil {
			return err
		}
		switch head[0] {
		case 'E':
			return fmt.Errorf("the server says %q", body)
		case 'Z':
			return nil
		}
	}
}
