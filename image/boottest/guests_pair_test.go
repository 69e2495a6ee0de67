package boottest

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/duet-ft/duet/appliance/agent/wire"
	"github.com/duet-ft/duet/hvd/board"
	guestboot "github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/nocloud"
	"github.com/duet-ft/duet/hvd/recording"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/lab/ether"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
	"github.com/duet-ft/duet/image/uefiguest"
)

// ownPair makes a pair whose guest has its own boot loader, and is off. change may add to its definition.
func ownPair(t *testing.T, l uefiguest.Layout, change func(*volume.Definition)) (context.Context, *pairlab.Pair) {
	t.Helper()
	return startHosts(t, pairlab.Config{Images: imagesWith(t, ownImage(t, l)), Define: func(d *volume.Definition) {
		d.Boot = volume.BootFirmware
		change(d)
	}})
}

// imagesWith are those of a pair whose guest has that disk.
func imagesWith(t *testing.T, disk string) *pairlab.Images {
	t.Helper()
	images, err := pairlab.Build(t.Context(), false, nil, func(line string) { t.Log(line) })
	if err != nil {
		t.Fatal(err)
	}
	return &pairlab.Images{Host: images.Host, Guest: disk}
}

// TestGuests boots each by its own boot loader, has it protected, and kills its primary while clients write.
func TestGuests(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 35})
	for _, l := range []uefiguest.Layout{uefiguest.UKIBtrfs, uefiguest.GRUBLUKSXFS, uefiguest.GRUBLVM13} {
		t.Run(l.Name, func(t *testing.T) {
			ctx, pair := ownPair(t, l, func(*volume.Definition) {})
			if l.Name == uefiguest.GRUBLUKSXFS.Name {
				(&trial{ctx: ctx, pair: pair}).unlock(t)
			}
			p := startGuest(ctx, t, pair, pairlab.Names[0])
			p.steady(t)
			p.use(t)
			p.losePrimary(t)
			p.lookAtAll(t)
			if l.Name == uefiguest.GRUBLVM13.Name {
				p.otherKernels(t)
			}
		})
	}
}

// otherKernels has the guest start a kernel by kexec, and then one that it has put in the place of its own, by a restart.
func (p *trial) otherKernels(t *testing.T) {
	p.load.Close()
	p.logIn(t)
	p.answers(t, "dmesg | grep 'crng init'", "0.000000] random: crng init done") // by the firmware's random numbers
	p.answers(t, "mount /boot; cd /boot; old=$(echo vmlinuz-*); mv $old vmlinuz-updated; sed -i s/$old/vmlinuz-updated/ grub/grub.cfg; sync; "+
		"kexec -l vmlinuz-updated --initrd initrd.img-* --reuse-cmdline && echo loaded$((1+1))", "loaded2")
	conn := p.console(t)
	defer conn.Close()
	p.typeAt(t, conn, "echo now$((1+1))\r", "now2") // skips the scrollback, with its login prompt
	// A vsock connection that the old kernel accepts just before the kexec is never closed.
	p.typeAt(t, conn, "kexec -e\r", "login:")
	var before wire.Info
	p.until(t, "the next kernel's agent to answer", func() (bool, string) {
		err := p.pair.Agent(p.ctx, wire.Information, nil, &before)
		return err == nil && before.BootID != p.info.BootID, fmt.Sprint(err)
	})
	if vm, err := p.look(p.pair.Peer(p.dead)); err != nil || !strings.Contains(vm.Booted, "has started 2 kernels") {
		t.Errorf("after kexec: %q, %v", vm.Booted, err)
	}
	p.steady(t)
	if _, err := p.pair.Reboot(p.ctx, before); err != nil { // the disk has no other kernel than the new one
		t.Fatal(err)
	}
	p.steady(t)
}

// startUnprotected starts the guest on a host, without a secondary.
func (p *trial) startUnprotected(t *testing.T, host string) {
	t.Helper()
	if err := p.pair.Alone(p.ctx); err != nil {
		t.Fatal(err)
	}
	p.until(t, "the guest to be started", func() (bool, string) {
		err := p.pair.API(host).Start(p.ctx, pairlab.Guest)
		return err == nil, fmt.Sprint(err)
	})
}

// unlock starts the guest alone, and types the passphrase of its disk at its screen.
func (p *trial) unlock(t *testing.T) {
	host := pairlab.Names[0]
	p.startUnprotected(t, host)
	p.prints(t, uefiguest.AskLine)
	t.Run("passphrase", func(t *testing.T) { // the browser ends with it
		p.view(t, host).keys(t, uefiguest.Passphrase+"\r")
		p.prints(t, uefiguest.OpenLine)
	})
}

// prints waits until the guest's serial console has a text.
func (p *trial) prints(t *testing.T, text string) {
	t.Helper()
	p.until(t, "the guest to print "+text, func() (bool, string) {
		live, err := p.pair.WaitLive(p.ctx)
		if err != nil {
			return false, err.Error()
		}
		all, err := p.pair.API(live).Console(p.ctx, pairlab.Guest)
		return bytes.Contains(all, []byte(text)), fmt.Sprintf("%q, %v", all[max(0, len(all)-200):], err)
	})
}

// steady checks that the kernel was changed which the guest has started, and that the live host says so.
func (p *trial) steady(t *testing.T) {
	t.Helper()
	live, err := p.pair.WaitLive(p.ctx)
	if err != nil {
		t.Fatal(err)
	}
	if vm, err := p.look(live); err != nil || !strings.HasPrefix(vm.Accessed, guestboot.Steady) || !strings.Contains(vm.Booted, "edk2") {
		t.Errorf("booted by %q, accessed bits: %q, %v", vm.Booted, vm.Accessed, err)
	}
}

const (
	// The VLAN of the guest's second card, and one that the guest tags itself on its first one.
	cardVLAN, ownVLAN = 20, 30
	// The colours of the screen before and after the failover.
	green, blue = "42", "44"
)

// TestGuestAtItsScreen has a guest with GRUB, LVM and all devices that there are. Chromium logs in at its screen, types and clicks, and goes on
// when the primary has died.
func TestGuestAtItsScreen(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 20})
	ctx, pair := ownPair(t, uefiguest.GRUBLVM, func(d *volume.Definition) {
		d.MoreNICs = []volume.NICDef{{VLAN: cardVLAN, MTU: 1400}}
		d.CloudInit = &nocloud.Config{Hostname: "seeded-name"}
	})
	insertCD(ctx, t, pair)
	p := startGuest(ctx, t, pair, pairlab.Names[0])
	if err := pair.Alone(ctx); err != nil { // an emulated guest takes minutes to check a password while it is copied
		t.Fatal(err)
	}
	p.steady(t)
	p.logIn(t)
	t.Run("devices", p.devices)
	t.Run("variables", p.variables)
	t.Run("screen", p.atTheScreen)
	p.steady(t)
	p.lookAtDivergences(t)
	if err := pair.Close(); err != nil {
		t.Fatal(err)
	}
	p.replayedBy(t, "TestScreenOfFile")
}

// insertCD gives the guest a CD, by the API.
func insertCD(ctx context.Context, t *testing.T, pair *pairlab.Pair) {
	t.Helper()
	iso, err := os.ReadFile(ownImage(t, uefiguest.LiveCD))
	if err != nil {
		t.Fatal(err)
	}
	c, p := pair.API(pairlab.Names[0]), &trial{ctx: ctx, pair: pair}
	if _, err := c.AddDisk(ctx, pairlab.Guest, "cd", uint64(len(iso)+4095)&^4095); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Import(ctx, pairlab.Guest, "cd", bytes.NewReader(iso), int64(len(iso)), false); err != nil {
		t.Fatal(err)
	}
	p.until(t, "the disk to become a CD", func() (bool, string) {
		_, err := c.Redefine(ctx, pairlab.Guest, []byte(`{"cd": "cd"}`))
		return err == nil, fmt.Sprint(err)
	})
}

// answers types a command at the serial console, and wants a text in what it prints.
func (p *trial) answers(t *testing.T, command string, wants ...string) {
	t.Helper()
	conn := p.console(t)
	defer conn.Close()
	p.asked++
	shown := p.typeAt(t, conn, fmt.Sprintf("echo begin$((%d)); %s; echo end$((%[1]d))\r", p.asked, command), fmt.Sprintf("end%d\r", p.asked))
	_, shown, _ = strings.Cut(shown, fmt.Sprintf("begin%d\r", p.asked))
	t.Log(shown)
	for _, want := range wants {
		if !strings.Contains(shown, want) {
			t.Errorf("%s doesn't print %q", command, want)
		}
	}
}

// devices has the guest look at what it has.
func (p *trial) devices(t *testing.T) {
	p.answers(t, "cd /sys; cat devices/system/clocksource/clocksource0/current_clocksource class/dmi/id/sys_vendor /proc/interrupts", "tsc\r", "Duet", "IO-APIC")
	p.answers(t, "dmesg | grep -E 'tsc:|crng|random:|ACPI.*(Error|Warn)|BUG|WARNING|Firmware Bug'", "1000.000 MHz", "crng init done")
	p.answers(t, "modprobe -a virtio_scsi sr_mod isofs 8021q; until test -b /dev/sr0; do sleep 1; done; mount -r /dev/sr0 /mnt; cat /mnt/hello.txt; umount /mnt",
		uefiguest.CDLine)
	p.answers(t, "blkid /dev/vdb; mount -r /dev/vdb /mnt; cat /mnt/meta-data; umount /mnt", `LABEL="CIDATA"`, "seeded-name")
	p.answers(t, fmt.Sprintf("ip link add link eth0 v type vlan id %d; ip link set v up; ip link set eth1 up; "+
		"ip addr add 192.0.2.1/24 dev eth1; ip addr add 198.51.100.1/24 dev v; cat class/net/eth1/mtu", ownVLAN), "1400")
}

// variables has the guest add a boot entry, which has to reach the volume.
func (p *trial) variables(t *testing.T) {
	p.answers(t, "efibootmgr -C -d /dev/vda -L Kept", "Kept")
	p.until(t, "the volume to have the variable", func() (bool, string) {
		var all []byte
		err := p.pair.OnVolume(p.ctx, func(v *volume.Volume) error {
			def, err := v.Definition(p.ctx, pairlab.Guest)
			if err != nil {
				return err
			}
			x, err := v.OpenExtras(p.ctx, def)
			if err == nil {
				all, err = x.Variables(p.ctx)
			}
			return err
		})
		return bytes.Contains(all, []byte("K\x00e\x00p\x00t\x00")), fmt.Sprint(err)
	})
}

// atTheScreen uses the page of the secondary's host, which passes the screen on until it has the guest itself.
func (p *trial) atTheScreen(t *testing.T) {
	primary := p.primary
	v := p.view(t, p.pair.Peer(primary))
	asks := func(prompt string) { p.answers(t, "until grep -q '"+prompt+"' /dev/vcs1; do sleep 1; done") }
	asks("login:")
	v.keys(t, "root\r")
	asks("Password:")
	v.keys(t, "duet\r")
	asks("root@guest")
	if _, err := p.pair.API(primary).Protect(p.ctx, pairlab.Guest); err != nil {
		t.Fatal(err)
	}
	p.protected(t)
	v.keys(t, `paint() { printf '\e[%sm\e[2J' $1; }; paint `+green+"\r")
	v.shows(t, [3]int{0, 0xaa, 0})

	// An event of the tablet's has 24 bytes, and its type, code and value are the last 8.
	p.answers(t, `exec 3</dev/input/$(basename /sys/bus/virtio/drivers/virtio_input/*/input/*/event*)`)
	v.click(t)
	p.answers(t, "od -An -tx2 -w24 -N96 <&3", "0003 0000 ", "0003 0001 ")

	v.keys(t, "paint ")
	p.recordWhile(t, func() { v.keys(t, blue[:1]) })
	asks("paint " + blue[:1])
	primary = p.protected(t)
	p.noteDivergences()
	heard := p.listen(t)
	if err := p.pair.Kill(primary); err != nil {
		t.Fatal(err)
	}
	p.dead = primary
	v.connected(t)
	v.keys(t, blue[1:]+"\r")
	v.shows(t, [3]int{0, 0, 0xaa})
	p.alive(t)
	p.until(t, "the guest to be announced in its VLANs", func() (bool, string) {
		return heard.all([][2]uint16{{cardVLAN, typeRARP}, {ownVLAN, typeRARP}, {cardVLAN, typeARP}, {ownVLAN, typeARP}})
	})
}

// listen hears the management network's broadcasts from now on.
func (p *trial) listen(t *testing.T) *tagged {
	port, conn := ether.NewPipe("listener")
	t.Cleanup(func() { conn.Close() })
	p.pair.Lab.Net.Hub.Attach(port)
	heard := &tagged{}
	go func() {
		for {
			f, err := ether.ReadFrame(conn)
			if err != nil {
				return
			}
			if vlan := board.VLANOf(f); vlan != 0 {
				heard.Store([2]uint16{vlan, binary.BigEndian.Uint16(f[16:])}, true)
			}
		}
	}()
	return heard
}

// Types of frames: the host announces a guest by RARP, and the guest itself by ARP.
const typeARP, typeRARP = 0x0806, 0x8035

// tagged are the VLANs and types of frames that were heard.
type tagged struct{ sync.Map }

func (h *tagged) all(wants [][2]uint16) (bool, string) {
	for _, w := range wants {
		if _, ok := h.Load(w); !ok {
			return false, fmt.Sprintf("no frame of type %#x in VLAN %d", w[1], w[0])
		}
	}
	return true, ""
}

// recordWhile records the guest from before do on, until the recording has a key. An emulated host
// that stalls starts a new state transfer, which ends a recording and advises to record again.
func (p *trial) recordWhile(t *testing.T, do func()) {
	t.Helper()
	p.mark()
	err := p.recordKey(p.protected(t), do)
	for try := 1; try < recordTries && errors.Is(err, recording.ErrUnfinished); try++ {
		p.misplaced(t, "recording %d: %v", try, err)
		err = p.recordKey(p.protected(t), do)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// recordKey calls do only once the recording has the machine's state.
func (p *trial) recordKey(host string, do func()) error {
	stream, err := p.pair.API(host).Record(p.ctx, pairlab.Guest, time.Hour)
	if err != nil {
		return err
	}
	defer stream.Close()
	var all bytes.Buffer
	r, err := recording.NewReader(io.TeeReader(stream, &all))
	if err != nil {
		return err
	}
	state, err := r.State(func(recording.Ref, recording.Block) error { return nil })
	if err != nil {
		return err
	}
	do()
	if err := untilKey(r, event.NewDecoder(state.Base)); err != nil {
		return err
	}
	return os.WriteFile(p.tape, append(all.Bytes(), make([]byte, -all.Len()&511)...), 0o600) // a disk is made of whole sectors
}

// untilKey reads a recording's log up to a key.
func untilKey(r *recording.Reader, d *event.Decoder) error {
	for {
		_, log, _, err := r.Log()
		if err != nil {
			return err
		}
		for len(log) > 0 {
			e, n, err := d.Next(log)
			if err != nil || e.Kind == event.Key {
				return err
			}
			log = log[n:]
		}
	}
}
