package modelguest

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// A session in memory: these words, then its last reply.
const (
	sessionID variable = 8 * iota
	sessionUsed
	sessionNext // number of the request that is expected
	replyLength
	replyText

	maxSessions, sessionSize = 128, 2048
)

// session finds one by its ID, or else the one that was used least recently.
func (g guest) session(id uint64) (s variable, known bool) {
	s = sessionsAt
	for at := variable(sessionsAt); at < sessionsAt+maxSessions*sessionSize; at += sessionSize {
		if g.get(at+sessionID) == id {
			return at, true
		}
		if g.get(at+sessionUsed) < g.get(s+sessionUsed) {
			s = at
		}
	}
	return s, false
}

func (g guest) answer(d datagram) {
	s, known := g.session(d.session)
	if !known && d.number == 0 && !d.last {
		g.set(s+sessionID, d.session)
		g.set(s+sessionNext, 0)
		known = true
	}
	switch next := uint32(g.get(s + sessionNext)); {
	case d.last && known:
		g.set(s+sessionID, 0)
		g.set(s+sessionUsed, 0)
		return
	case d.last, known && d.number+1 < next: // the client doesn't wait for it
		return
	case !known, d.number > next:
		reset := d.reply(nil)
		reset.last = true
		g.send(reset)
		return
	case d.number == next:
		var replies []byte
		lines := strings.SplitAfterN(string(d.text), "\n", maxCommands+1)
		for _, line := range lines[:len(lines)-1] {
			replies = append(replies, g.execute(d, strings.Fields(line))+"\r\n"...)
		}
		g.next(s + sessionNext)
		g.set(s+replyLength, uint64(len(replies)))
		g.write(uint64(s+replyText), replies)
	}
	g.set(s+sessionUsed, g.next(requestsSeen)+1)
	g.send(d.reply(g.view(uint64(s+replyText), g.get(s+replyLength))))
}

// execute carries out a command, and returns the reply. Beside Redis' PING, GET, SET and INCR there
// are
//
//	INFO                      the boot's ID and the uptime in ns
//	LOAD pages blocks ...     see Load
//	BLOCKS                    how many blocks the load has written
//	PAGES                     how many pages the load has written, on the CPU with the fewest
//	SWEEP                     each CPU checks and writes all its pages once; returns PAGES after that
//	ECHO                      from now on, what is typed at the console is sent back
//	BULK op count size ...    see Bulk
//	SECTORS                   the disk's size, as read after the last such command
//	HZ n                      the first CPU ticks so often in a second, instead of each Tick
//	MALFORMED                 an error with a wrong offload header, which the host must drop; then OK
//	UNLOGGED                  changes a page without marking it as dirty, as a faulty host would
//	POWEROFF, REBOOT, TRIPLEFAULT
//	PANIC                     reports one by pvpanic, then only ticks
//	HALT                      with interrupts off; only in lockstep
//	KVMFAIL                   executes an instruction that KVM can't emulate
func (g guest) execute(request datagram, words []string) string {
	switch {
	case g.get(damaged) > 0:
		return "-ERR memory or disk has lost what the guest had written"
	case len(words) == 0:
		return "-ERR no command"
	}
	switch fmt.Sprint(words[0], "/", len(words)-1) {
	case "PING/0":
		return "+PONG"
	case "GET/1":
		if value := g.lookUp(words[1]); value != "" {
			return fmt.Sprintf("$%d\r\n%s", len(value), value)
		}
		return "$-1"
	case "SET/2":
		return g.store(words[1], words[2], "+OK")
	case "INCR/1":
		n, _ := strconv.ParseInt(g.lookUp(words[1]), 10, 64) // a new key counts from 0
		value := strconv.FormatInt(n+1, 10)
		return g.store(words[1], value, ":"+value)
	case "INFO/0":
		return fmt.Sprintf("+%016x %d", g.get(bootID), g.cpu.page.Counters().Next())
	case "LOAD/5":
		return g.setLoad(words[1:])
	case "BLOCKS/0":
		return fmt.Sprint(":", g.get(blocksWritten))
	case "PAGES/0":
		return fmt.Sprint(":", g.fewestPages())
	case "SWEEP/0":
		g.set(pagesGoal, g.fewestPages()+HeapPages(g.m.RAM())/g.cpus)
		return fmt.Sprint(":", g.get(pagesGoal))
	case "ECHO/0":
		g.set(echoTick, g.get(ticks)+1)
		return "+OK"
	case "BULK/5", "BULK/6":
		return g.startBulk(words[1:])
	case "SECTORS/0":
		g.set(sectorsOwed, 1)
		return fmt.Sprint(":", uint32(g.get(sectors)))
	case "HZ/1":
		hz, _ := strconv.ParseUint(words[1], 10, 16) // what is no number counts as 1
		g.set(periodOwed, 1e9/max(1, hz))
		return "+OK"
	case "MALFORMED/0":
		g.sendMalformed(request.reply([]byte("-ERR a malformed frame has passed\r\n")))
		return "+OK"
	case "UNLOGGED/0":
		g.view(unloggedAt, 1)[0]++
		return "+OK"
	}
	for i, e := range endings {
		if len(words) == 1 && words[0] == e.command {
			g.set(ending, uint64(i+1))
			return "+OK"
		}
	}
	return "-ERR unknown command"
}

// The store is a hash table of records: a key and a value, each padded with zeros. No record
// crosses a sector, so none is ever torn.
const (
	maxText, recordSize = 64, 2 * maxText
	tableBytes          = 2 << 20
)

func (g guest) text(addr uint64) string {
	return string(bytes.TrimRight(g.view(addr, maxText), "\x00"))
}

// record finds a key's offset in the table, or that of a free record for it.
func (g guest) record(key string) (offset uint64, ok bool) {
	const records = tableBytes / recordSize
	first := xxh3.HashString(key) % records
	for n := range uint64(records) {
		offset = (first + n) % records * recordSize
		if has := g.text(tableAt + offset); has == key || has == "" {
			return offset, true
		}
	}
	return 0, false
}

func (g guest) lookUp(key string) string {
	if offset, ok := g.record(key); ok {
		return g.text(tableAt + offset + maxText)
	}
	return ""
}

// store changes the table, and queues the write of the record's sector. It returns done, or an
// error.
func (g guest) store(key, value, done string) string {
	offset, ok := g.record(key)
	if !ok || len(key) > maxText || len(value) > maxText {
		return "-ERR no room"
	}
	var record [recordSize]byte
	copy(record[:], key)
	copy(record[maxText:], value)
	g.write(tableAt+offset, record[:])
	sector := offset / blk.SectorSize * blk.SectorSize
	g.request(opWrite, tableOnDisk+sector, tableAt+sector, blk.SectorSize)
	return done
}

// Stored returns the value of a key on a guest's disk, or "".
func Stored(disk []byte, key string) string {
	for record := range slices.Chunk(disk[tableOnDisk:][:tableBytes], recordSize) {
		if string(bytes.TrimRight(record[:maxText], "\x00")) == key {
			return string(bytes.TrimRight(record[maxText:], "\x00"))
		}
	}
	return ""
}
