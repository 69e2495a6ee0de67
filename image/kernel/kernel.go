// Package kernel holds the hosts' Linux kernel, after gokrazy's convention for
// kernel packages: it has no code, its directory has the files.
//
// # Place
//
// config.json names it as KernelPackage; gokrazy's packer takes vmlinuz and
// cmdline.txt from here (and would take lib/modules, but there are no modules).
// hvd/kvm is the user of what the patches add. It imports nothing of ours.
//
// # Files
//
//	vmlinuz        the kernel, an x86-64 bzImage with an EFI stub
//	cmdline.txt    its command line; the packer puts the root partition's UUID
//	               in the place of /dev/sda2 and the consoles in front
//	config.txt     unused on servers; the packer asks for it
//	duet.config    the configuration, as a fragment over "make tinyconfig"
//	patches/       what is changed in the source, each explained in its header:
//	  0001         KVM counts traps and derives time-stamps (record and replay)
//	  0002         KVM under QEMU's interpreter: five of its bugs worked around
//	  0003         KVM leaves hot pages writable, and tells when a guest is idle (checkpoints)
//	build.sh       rebuilds vmlinuz
//	source.txt     the version of the package that it last built from
//	firmware.tar   /lib/firmware of the image: what drivers load into their
//	               network cards, with its licences; firmware.sh makes it
//	early.txt      which of those files vmlinuz has in its initramfs, too, for
//	               drivers that ask before the root is mounted
//
// Linux is under the GPL, version 2; its source is the distribution's package
// with these patches.
//
// # Rebuilding
//
// "build.sh" takes the distribution's source package linux-source-6.12, applies
// the patches, merges the fragment, fails by name if a line of it did not hold,
// and says how long it took. It names the packages that it misses.
//
// A new driver or release may ask for other firmware, and TestFirmwareFits then names the files.
// Read in the driver when it asks for them: if that is while it finds its card, they belong in
// early.txt.
//
// With a new release of Linux, read again what KVM answers without an exit: none of it is in a
// log. hvd/machine/answers_kvm_test.go names those functions and tests each.
//
// # What KVM's user sees
//
// Patch 0001 adds arch/x86/kvm/duet.h: capability 0x5252, the exits 0x52 (a
// read of the time-stamp) and 0x53 (a counted trap), and a block of counters
// in the vCPU's run page at offset 3072. All fields are little-endian u64:
//
//	3072  traps      counted traps
//	3080  stop       exit as soon as traps >= stop
//	3088  tsc_base   value of a read = tsc_base + min(++tsc_reads*tsc_step, tsc_cap)
//	3096  tsc_step
//	3104  tsc_reads
//	3112  tsc_cap
//	3120  tsc_fresh  host TSC from which a read exits; 0 is never
//	3128  n[4]       by kind: CR3, page fault, time-stamp, spurious
//
// Patch 0003 adds arch/x86/kvm/duet_checkpoint.h: capability 0x5253, the ioctl KVM_DUET_PROTECT,
// the exit 0x54, and two words at offset 3584 of the run page.
package kernel
