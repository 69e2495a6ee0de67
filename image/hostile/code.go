package hostile

import "encoding/binary"

var le = binary.LittleEndian

// code is x86-64 machine code (Intel SDM, volume 2). It uses no stack, and runs with interrupts off.
type code []byte

// set loads a register: mov r32, imm32.
func (c *code) set(register byte, value uint32) {
	*c = le.AppendUint32(append(*c, 0xb8+register), value)
}

// Numbers of registers.
const eax, edx, ebp, edi = 0, 2, 5, 7

// out writes 1, 2 or 4 bytes to a port.
func (c *code) out(port uint16, size int, value uint32) {
	c.set(edx, uint32(port))
	c.set(eax, value)
	*c = append(*c, map[int][]byte{1: {0xee}, 2: {0x66, 0xef}, 4: {0xef}}[size]...)
}

// store writes 1, 2 or 4 bytes to memory, or to a device there.
func (c *code) store(addr uint32, size int, value uint32) {
	c.set(edi, addr)
	c.set(eax, value)
	*c = append(*c, map[int][]byte{1: {0x88, 0x07}, 2: {0x66, 0x89, 0x07}, 4: {0x89, 0x07}}[size]...)
}

// add adds to 16 bits of memory.
func (c *code) add(addr uint32, value uint16) {
	c.set(edi, addr)
	c.set(eax, uint32(value))
	*c = append(*c, 0x66, 0x01, 0x07)
}

// dirty changes a byte in each of so many pages from addr on.
func (c *code) dirty(addr, pages uint32) {
	c.set(edi, addr)
	c.repeat(pages, func() { *c = append(*c, 0xfe, 0x07, 0x81, 0xc7, 0, 0x10, 0, 0) }) // inc byte [rdi]; add edi, 4096
}

// repeat runs what body adds n times. It can't be nested.
func (c *code) repeat(n uint32, body func()) {
	c.set(ebp, n)
	top := len(*c)
	body()
	*c = append(*c, 0xff, 0xcd, 0x0f, 0x85) // dec ebp; jnz
	c.back(top)
}

// forever runs what body adds again and again.
func (c *code) forever(body func()) {
	top := len(*c)
	body()
	*c = append(*c, 0xe9)
	c.back(top)
}

// back ends a jump with its distance.
func (c *code) back(to int) { *c = le.AppendUint32(*c, uint32(to-len(*c)-4)) }

// serialPort is the console's.
const serialPort = 0x3f8

// say writes a line to the console.
func (c *code) say(line string) {
	for _, b := range []byte("\r\n" + line + "\r\n") {
		c.out(serialPort, 1, uint32(b))
	}
}

// Where the kernel's two parts are loaded.
const codeAt, dataAt = 1 << 20, 8 << 20

// elf is a kernel that hvd/boot loads (System V ABI, chapters 4 and 5).
func elf(text code, data []byte) []byte {
	const headerSize, entrySize = 64, 56
	b := make([]byte, headerSize+2*entrySize)
	copy(b, "\x7fELF\x02\x01\x01")
	le.PutUint16(b[16:], 2)  // a program
	le.PutUint16(b[18:], 62) // for x86-64
	le.PutUint64(b[24:], codeAt)
	le.PutUint64(b[32:], headerSize)
	le.PutUint16(b[54:], entrySize)
	le.PutUint16(b[56:], 2)
	for i, part := range [][]byte{text, data} {
		at, size := uint64([]int{codeAt, dataAt}[i]), uint64(len(part))
		for k, v := range []uint64{1, uint64(len(b)), at, at, size, size} { // PT_LOAD
			le.PutUint64(b[headerSize+i*entrySize+8*k:], v)
		}
		b = append(b, part...)
	}
	return b
}
