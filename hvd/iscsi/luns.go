package iscsi

import (
	"context"
	"encoding/binary"
)

const (
	scsiReportLUNs = 0xa0
	// maxLUNs is how many units of one target are listed.
	maxLUNs = 256
)

// LUNs lists the logical units that cfg.Target shows to cfg.Initiator. It asks LUN 0, which answers
// REPORT LUNS whether or not there is a disk (SPC-4 section 6.33). cfg.LUN isn't used.
func LUNs(ctx context.Context, cfg Config) ([]uint64, error) {
	cfg.LUN = 0
	cfg, err := cfg.complete()
	if err != nil {
		return nil, err
	}
	st, err := connect(ctx, cfg, cfg.Portal, false)
	if err != nil {
		return nil, err
	}
	c := newConn(st, cfg, 0)
	defer c.close(cfg.Timeout)
	ctx, cancel := context.WithTimeout(ctx, cfg.Timeout)
	defer cancel()
	cmd := command{op: "REPORT LUNS", cdb: cdb{scsiReportLUNs}, in: make([]byte, 8+8*maxLUNs), short: true}
	binary.BigEndian.PutUint32(cmd.cdb[6:], uint32(len(cmd.in)))
	t, err := c.do(ctx, cmd)
	switch {
	case err != nil:
		return nil, err
	case t.status != statusGood:
		return nil, t.failure()
	}
	return parseLUNs(cmd.in[:t.got]), nil
}

// parseLUNs decodes the answer to REPORT LUNS. It leaves out the addresses that encodeLUN has no
// small number for, such as those of well-known units.
func parseLUNs(b []byte) (list []uint64) {
	if len(b) < 8 {
		return nil
	}
	entries := b[8:min(uint64(len(b)), 8+uint64(binary.BigEndian.Uint32(b)))]
	for ; len(entries) >= 8; entries = entries[8:] {
		address := binary.BigEndian.Uint64(entries)
		if method := address >> 62; method <= 1 && address<<16 == 0 {
			list = append(list, address>>48&0x3fff)
		}
	}
	return list
}
