package cd

import (
	"bytes"
	"encoding/hex"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

const (
	ready       = "00"
	pollEvents  = "4a 01 0000 10 0000 0008"
	eject, load = "1b 000000 02", "1b 000000 03"
	noSense     = "70 00 00 00000000 0a 00000000 0000 00000000"
)

var standardInquiry = "05 80 05 02 1f 00 00 02" + hex.EncodeToString([]byte("DUET    CD-ROM          1.0 "))

// The steps of edk2's VirtioScsiDxe, ScsiBusDxe and ScsiDiskDxe. They set up the request queue only, and poll it.
func TestFirmwareBoots(t *testing.T) {
	g := newDriver(t, cdBlocks, 24*mib)
	g.newRings()
	tr, ring := &g.d.Transport, g.rings[requestQueue]
	ring.EventIdx = false
	for _, w := range [][3]uint64{
		{0x14, 1, 0},
		{0x14, 1, 3},
		{0x08, 4, 1},
		{0x0c, 4, 1},
		{0x14, 1, 0xb},
		{0x16, 2, requestQueue},
		{0x18, 2, 256},
		{0x20, 8, ring.Desc},
		{0x28, 8, ring.Avail},
		{0x30, 8, ring.Use},
		{0x1c, 2, 1},
		{configAt + 24, 4, 32},
		{configAt + 20, 4, 96},
		{0x14, 1, 0xf},
	} {
		tr.WriteMem(uint32(w[0]), int(w[1]), w[2])
	}
	if id := tr.ConfigRead(0, 4); id != 0x1048_1af4 || tr.ReadMem(configAt, 4) != 1 || tr.ReadMem(configAt+28, 2) != 0 {
		t.Fatalf("PCI function %#x, or its configuration, is none for the driver", id)
	}
	if half := tr.ReadMem(configAt+8, 4) / 2 * 512; half < 0xffff*BlockSize {
		t.Errorf("the driver would refuse reads above %d bytes", half)
	}
	g.gives("12 000000 60", 96, standardInquiry)
	g.lun[3] = 1
	g.gives("12 000000 01", 96, "7f")
	g.fails(ready, 0, senseNoUnit)
	g.lun = [8]byte{1, 1, 0x40}
	if r, _ := g.run("12 000000 60", 96); r.response != responseBadTarget {
		t.Errorf("target 1: %+v", r)
	}
	g.lun = theDrive
	g.gives(ready, 0, "")
	g.gives("03 000000 12", 18, noSense)
	g.gives("25", 8, "000493df 00000800")
	g.reads("28 00 00000011 00 0001", 17, 1) // El Torito's boot record
	g.reads("28 00 00001000 00 2801", 0x1000, 0x2801)
}

// The commands of Linux's SCSI scan, of sr and of the CD-ROM layer, from the probe to a mount.
func TestLinuxMounts(t *testing.T) {
	g := newDriver(t, cdBlocks, 4*mib)
	g.gives("12 000000 24", 36, standardInquiry)
	if !slices.Equal(g.msgs, []uint32{0x30 + requestQueue + 1}) {
		t.Errorf("interrupts %x", g.msgs)
	}
	g.gives("12 01 00 0004", 4, "05 00 0003")
	g.gives("12 01 00 00ff", 255, "05 00 0003 00 80 83")
	g.gives("12 01 80 00ff", 255, "05 80 0007"+hex.EncodeToString([]byte("install")))
	g.fails("12 01 b0 00ff", 255, senseBadField)
	g.gives("a0 00 00 000000 00001000", 4096, "00000008 00000000 0000000000000000")
	g.gives(ready, 0, "")
	const capabilities = "2a 14 08 00 00 00 29 00 2100 0000 0000 2100 000000000000"
	g.gives("1a 00 2a 00 80", 128, "19 000000"+capabilities)
	g.gives("5a 00 2a 00 000000 0080", 128, "001c 000000000000"+capabilities)
	g.gives("43 00 00 000000 00 000c 40", 12, "000a 01 01 00 14 01 00 00000000") // the last session
	g.gives("43 00 00 000000 00 000c", 12, "0012 01 01 00 14 01 00 00000000")
	g.gives("43 02 00 000000 01 000c", 12, "0012 01 01 00 14 01 00 00000200")
	g.gives("43 02 00 000000 aa 000c", 12, "000a 01 01 00 14 aa 00 00422a00")
	g.gives("25", 8, "000493df 00000800")
	g.gives("51 000000000000 0002", 2, "0020")
	g.gives("52 01 00000001 00 0020", 32, "0022 01 01 00 04 01 00 00000000 00000000 00000000 00000000 000493e0 00000000")
	g.gives(pollEvents, 8, "0006 04 10 00 02 0000")
	g.gives("46 00 0000 000000 0008", 8, "00000040 0000 0008")
	g.gives("46 00 0028 000000 0010", 16, "00000004 0000 0008") // it isn't writable in any way
	g.gives("1e 000000 01", 0, "")
	g.reads("28 00 00000010 00 0001", 16, 1)
	g.fails("85 08 0e", 512, senseBadOp) // udev's ata_id
}

// The commands of udev's cdrom_id, which lead to ID_CDROM_MEDIA_TRACK_COUNT_DATA=1.
func TestUdevFindsADataDisc(t *testing.T) {
	g := newDriver(t, dvdBlocks, 4*mib)
	g.gives("46 00 0000 000000 0008", 8, "00000040 0000 0010")
	g.gives("46 00 0000 000000 0014", 20, "00000040 0000 0010 0000 03 08 0010 01 00 0008 00 00")
	g.gives("43 00 00 000000 01 0014", 20, "0012 01 01 00 14 01 00 00000000 00 14 aa 00 001e8480")
	g.gives("43 00 01 000000 00 000c", 12, "000a 01 01 00 14 01 00 00000000")
	g.gives("51 000000000000 0020", 32, "0020 0e 01 01 01 01 20 0000000000000000 ffffffffffffffff 0000000000000000")
}

func TestOtherCommands(t *testing.T) {
	g := newDriver(t, dvdBlocks, 4*mib)
	g.reads("08 010203 00", 0x010203, 256)
	g.reads("a8 00 001e847f 00000001", dvdBlocks-1, 1)
	g.reads("88 00 0000000000000005 00000003", 5, 3)
	g.reads("be 00 00000005 000002 10", 5, 2)
	g.gives("28 00 00000005 00 0000", 0, "")
	g.fails("28 00 001e847f 00 0002", 2*BlockSize, senseBadBlock)
	g.fails("88 00 ffffffffffffffff 00000002", 2*BlockSize, senseBadBlock)
	g.fails("be 00 00000005 000001 f8", 2352, senseBadField)
	g.fails("2a 00 00000000 00 0001", 0, senseProtected)
	g.gives("43 02 00 000000 aa 000c", 12, "000a 01 01 00 14 aa 00 00ff3b4a")
	g.fails("43 00 00 000000 02 000c", 12, senseBadField)
	g.gives("46 02 0010 000000 0040", 64, "00000010 0000 0010 0010 01 08 00000800 0010 01 00")
	g.gives("46 01 001e 000000 0040", 64, "00000008 0000 0010 001f 01 00")
	g.gives("ad 00 00000000 00 00 0010", 16, "0802 0000 01 0f 01 00 00030000 0021847f")
	g.gives("1a 00 6a 00 0c", 12, "19 000000 2a 14 000000000000")
	g.fails("1a 00 ea 00 80", 128, senseNotSaved)
	g.fails("1a 00 08 00 80", 128, senseBadField)
	g.gives("4a 01 0000 02 0000 0008", 8, "0002 80 10")
	if r, _ := g.run("28 00 00000000 00 0002", BlockSize); r.response != responseOverrun {
		t.Errorf("two blocks into room for one: %+v", r)
	}
	if r, data := g.run("28 00 00000000 00 0001", 3000); r != (result{left: 3000 - BlockSize}) || !bytes.Equal(data, discBytes(0, BlockSize)) {
		t.Errorf("one block into room for more: %+v", r)
	}
}

func TestTray(t *testing.T) {
	g := newDriver(t, cdBlocks, 4*mib)
	g.gives("1e 000000 01", 0, "")
	g.fails(eject, 0, senseLocked)
	g.gives("1e 000000 00", 0, "")
	g.gives(eject, 0, "")
	g.gives("4a 01 0000 10 0000 0004", 4, "0006 04 10")
	g.gives(pollEvents, 8, "0006 04 10 03 01 0000")
	g.gives(pollEvents, 8, "0006 04 10 00 01 0000")
	g.start()
	g.d = g.restored()
	if g.must(g.d.Validate()); !g.d.Ejected() {
		t.Fatal("the tray is closed after a reset and a failover")
	}
	g.fails(ready, 0, senseNoDisc)
	g.fails("28 00 00000000 00 0001", BlockSize, senseNoDisc)
	g.gives("46 00 0000 000000 0008", 8, "00000040 0000 0000")
	g.gives(load, 0, "")
	g.gives(pollEvents, 8, "0006 04 10 02 02 0000")
	g.fails(ready, 0, senseNewDisc)
	g.reads("28 00 00000000 00 0001", 0, 1)
}

func TestTaskManagement(t *testing.T) {
	g := newDriver(t, cdBlocks, 32*mib)
	long := g.send(1, read10(0, 20*512), virtio.Segment{Addr: dataAt, Len: 20 * mib})
	behind := g.send(2, read10(0, 1), virtio.Segment{Addr: 30 * mib, Len: BlockSize})
	if len(g.out) != MaxInFlight || g.manage(queryTask, 2) != responseSucceeded || g.manage(queryTask, 3) != responseOK {
		t.Fatalf("%d requests, or the query is wrong", len(g.out))
	}
	ended := func(slot int, head uint16, want result) {
		t.Helper()
		if used := g.rings[requestQueue].Used(); len(used) != 1 || used[0].Head != head || g.result(slot) != want {
			t.Fatalf("used %v with %+v, want %+v", used, g.result(slot), want)
		}
	}
	if r := g.manage(abortTask, 1); r != responseOK {
		t.Fatalf("abort: %d", r)
	}
	ended(1, long, result{response: responseAborted, left: 20 * mib})
	g.serve()
	ended(2, behind, result{})
	if g.m.Bytes()[dataAt+7] != 0 {
		t.Error("an aborted read wrote to memory")
	}
	head := g.send(1, read10(0, 1), virtio.Segment{Addr: dataAt, Len: BlockSize})
	g.manage(resetUnit, 0)
	ended(1, head, result{response: responseReset, left: BlockSize})
	g.fails(ready, 0, senseWasReset)
	g.gives(ready, 0, "")
	if r := g.manage(2, 0); r != responseRejected {
		t.Errorf("CLEAR ACA: %d", r)
	}
	g.lun[3] = 1
	if r := g.manage(resetUnit, 0); r != responseWrongLUN {
		t.Errorf("reset of unit 1: %d", r)
	}
}

func TestDriverChoosesSizes(t *testing.T) {
	g := newDriver(t, cdBlocks, 4*mib)
	tr := &g.d.Transport
	tr.WriteMem(configAt+cfgSenseSize, 4, 8)
	tr.WriteMem(configAt+cfgCDBSize, 4, 10)
	tr.WriteMem(configAt+cfgSegMax, 4, 1)
	request, _ := g.request(0, unhex("25"))
	request.Len = requestHeader + 10
	g.add(requestQueue, []virtio.Segment{request}, []virtio.Segment{{Addr: dataAt, Len: responseHeader + 8 + 8}})
	if got := g.m.Bytes()[dataAt+responseHeader+8:][:8]; !bytes.Equal(got, unhex("000493df 00000800")) {
		t.Errorf("behind the response: % x", got)
	}
	if g.start(); tr.ReadMem(configAt+cfgSenseSize, 8) != 32<<32|96 || tr.ReadMem(configAt+cfgSegMax, 4) != segMax {
		t.Error("the configuration isn't as it was after a reset")
	}
}

func TestRefusals(t *testing.T) {
	for _, cfg := range []blk.Config{{Sectors: 3}, {Sectors: 1 << 34}, {Sectors: 4, Serial: strings.Repeat("x", 21)}} {
		if _, err := New(cfg, virtio.Spec{}, virtio.Bus{}, nil); err == nil {
			t.Errorf("%+v was taken", cfg)
		}
	}
	g := newDriver(t, cdBlocks, 32*mib)
	g.send(0, read10(0, 20*512), virtio.Segment{Addr: dataAt, Len: 20 * mib})
	if g.d.Complete(99, blk.StatusIOError, nil) == nil || g.d.Complete(0, blk.StatusOK, make([]byte, BlockSize)) == nil {
		t.Error("a completion that fits no request was taken")
	}
	g.must(g.restored().Validate())
	for name, spoil := range map[string]func(*Device){
		"a piece of nothing": func(d *Device) { d.Reads = nil },
		"beyond the disc":    func(d *Device) { d.Reads[0].Sector = (cdBlocks - 1) * sectorsPerBlock },
		"beyond memory":      func(d *Device) { d.InFlight[0].Into[0].Addr = 32 * mib },
		"short response":     func(d *Device) { d.Reads[0].Reply.Response[0].Len = 11 },
		"never answered":     func(d *Device) { d.Reads[0].Rest, d.InFlight = nil, nil },
		"future ID":          func(d *Device) { d.NextID = 3 },
		"twice":              func(d *Device) { d.Reads = append(d.Reads, d.Reads[0]) },
		"event":              func(d *Device) { d.Drive.Event = 9 },
	} {
		d := g.restored()
		if spoil(d); d.Validate() == nil {
			t.Errorf("%s: the state was taken", name)
		}
	}
}

// sg3-utils read the answers to INQUIRY by their own knowledge of SPC.
func TestInquiryByAnotherReader(t *testing.T) {
	if _, err := exec.LookPath("sg_inq"); err != nil {
		t.Skip("sg_inq isn't installed")
	}
	g := newDriver(t, cdBlocks, 4*mib)
	for command, want := range map[string][]string{
		"12 00 00 00ff": {"RMB=1", "[SPC-3]", "CmdQue=1", "Vendor identification: DUET", "cd/dvd"},
		"12 01 83 00ff": {"T10 vendor identification", "vendor id: DUET", "install"},
	} {
		_, data := g.run(command, 255)
		cmd := exec.Command("sg_inq", "--inhex=-", "--raw")
		cmd.Stdin = bytes.NewReader(data)
		out, err := cmd.CombinedOutput()
		if err != nil || slices.ContainsFunc(want, func(w string) bool { return !bytes.Contains(out, []byte(w)) }) {
			t.Errorf("%s: %v, want %q in\n%s", command, err, want, out)
		}
	}
}
