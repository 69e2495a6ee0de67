package kernel_test

import (
	"bufio"
	"compress/gzip"
	_ "embed"
	"encoding/binary"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/nested"
	"github.com/duet-ft/duet/image/tier"
)

//go:embed duet.config
var fragment string

//go:embed cmdline.txt
var cmdline string

const limit = 16 << 20

// Offsets in a bzImage's header: Documentation/arch/x86/boot.rst.
const (
	headerMagic = 0x202
	xloadflags  = 0x236
)

func TestVmlinuzBootsByEFI(t *testing.T) {
	b, err := os.ReadFile("vmlinuz")
	if os.IsNotExist(err) {
		t.Skip("no vmlinuz beside the test, so this is the test inside of QEMU")
	}
	check(t, err)
	if len(b) < 1<<20 || len(b) > limit {
		t.Fatalf("vmlinuz has %d bytes, want 1 to 16 MiB", len(b))
	}
	// Bits 0 and 3: entered in 64-bit mode, and from 64-bit EFI firmware.
	if flags := binary.LittleEndian.Uint16(b[xloadflags:]); string(b[headerMagic:headerMagic+4]) != "HdrS" || flags&9 != 9 {
		t.Errorf("vmlinuz is no 64-bit kernel with an EFI stub: magic %q, flags %#x", b[headerMagic:headerMagic+4], flags)
	}
}

// TestCmdlineEndsInRestart wants a kernel that doesn't find its root to give up and restart the machine: a release on trial that lacks
// the disk's driver would stand still for ever otherwise, and no watchdog is open yet.
func TestCmdlineEndsInRestart(t *testing.T) {
	seconds := map[string]int{}
	for _, f := range strings.Fields(cmdline) {
		name, value, _ := strings.Cut(f, "=")
		seconds[name], _ = strconv.Atoi(value) // 0 is for ever, as no number is
	}
	for _, name := range []string{"rootwait", "panic"} {
		if s := seconds[name]; s <= 0 || s > 600 {
			t.Errorf("%s: a machine that can't start waits for ever, or for %d s", name, s)
		}
	}
}

// TestCmdlineForGuests wants the arguments without which copies of a guest differ, or a guest stops its own VM.
func TestCmdlineForGuests(t *testing.T) {
	for arg, otherwise := range map[string]string{
		"kvm_intel.pml=0":                         "Intel's hosts count no first writes",
		"split_lock_detect=off":                   "each split lock of a guest stops it for 10 ms",
		"sysctl.vm.compact_unevictable_allowed=0": "the kernel moves a guest's pages, though they are locked",
	} {
		if !slices.Contains(strings.Fields(cmdline), arg) {
			t.Errorf("without %s, %s", arg, otherwise)
		}
	}
}

// TestHardening wants what makes a fault of the kernel harder to use for a VM's process that is taken over.
func TestHardening(t *testing.T) {
	settings := strings.Fields(fragment + " " + cmdline)
	for _, s := range []string{
		"CONFIG_HARDENED_USERCOPY=y", "CONFIG_SLAB_FREELIST_HARDENED=y", "CONFIG_SLAB_FREELIST_RANDOM=y", "CONFIG_SYN_COOKIES=y",
		"CONFIG_RANDOMIZE_KSTACK_OFFSET=y", "randomize_kstack_offset=on",
	} {
		if !slices.Contains(settings, s) {
			t.Errorf("neither duet.config nor cmdline.txt has %s", s)
		}
	}
}

// TestHardwareErrorsAreCounted wants a kernel that hears of failing memory and cards.
func TestHardwareErrorsAreCounted(t *testing.T) {
	for _, name := range []string{
		"EDAC", "EDAC_GHES", "EDAC_AMD64", "EDAC_SBRIDGE", "EDAC_SKX", "EDAC_I10NM", "EDAC_IE31200",
		"ACPI_APEI", "ACPI_APEI_GHES", "ACPI_APEI_MEMORY_FAILURE", "ACPI_APEI_PCIEAER", "PCIEAER",
	} {
		if !slices.Contains(strings.Fields(fragment), "CONFIG_"+name+"=y") {
			t.Errorf("duet.config lacks CONFIG_%s", name)
		}
	}
	// pstore takes the first backend that registers, and APEI's comes before EFI's.
	if !slices.Contains(strings.Fields(cmdline), "pstore.backend=efi_pstore") {
		t.Error("panics would go to APEI's store, where the release before doesn't find them")
	}
}

// TestDisksCanBeHotPlugged wants a kernel that sees a mirror's new disk while the host runs, as the
// manual has it: "duet volume replace b nvme1n1". image/boottest tries that on emulated hosts.
func TestDisksCanBeHotPlugged(t *testing.T) {
	for _, setting := range []string{
		"HOTPLUG_PCI=y", "HOTPLUG_PCI_PCIE=y", "HOTPLUG_PCI_ACPI=y", "PCIE_DPC=y", "PCIE_EDR=y", "SATA_MOBILE_LPM_POLICY=1",
	} {
		if !strings.Contains(fragment, "\nCONFIG_"+setting+"\n") {
			t.Errorf("duet.config lacks CONFIG_%s", setting)
		}
	}
}

// TestRunningConfig compares the fragment with what the running kernel says it
// was built from, so that a fragment which nobody has built is noticed.
func TestRunningConfig(t *testing.T) {
	release, err := os.ReadFile("/proc/sys/kernel/osrelease")
	check(t, err)
	if !strings.HasSuffix(strings.TrimSpace(string(release)), "-duet") {
		t.Skip("this host doesn't run our kernel; TestInQEMU runs this test where one does")
	}
	f, err := os.Open("/proc/config.gz")
	check(t, err)
	defer f.Close()
	z, err := gzip.NewReader(f)
	check(t, err)
	running := map[string]bool{}
	lines := bufio.NewScanner(z)
	for lines.Scan() {
		running[lines.Text()] = true
	}
	check(t, lines.Err())
	for line := range strings.Lines(fragment) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "CONFIG_") && !running[line] {
			t.Errorf("duet.config has %s, vmlinuz doesn't: rebuild it by build.sh", line)
		}
	}
}

// TestInQEMU runs the other tests in a host of QEMU's that runs vmlinuz.
func TestInQEMU(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 1, Minutes: 2})
	if testing.Short() {
		t.Skip("boots a machine in QEMU")
	}
	if _, err := os.Stat("vmlinuz"); err != nil {
		t.Skip("no vmlinuz beside the test, so this is the test inside of QEMU")
	}
	if _, err := exec.LookPath("qemu-system-x86_64"); err != nil {
		t.Skip("needs QEMU: apt-get install qemu-system-x86")
	}
	check(t, nested.Run(t.Context(), t.TempDir(), nested.Config{
		Kernel: "vmlinuz", Package: ".", MemoryMiB: 512,
		Args: []string{"-test.v", "-test.run=^(TestTimeStamps|TestTraps.*|TestSingleSteps.*|TestSystemCalls.*|TestFirstWrites.*|TestRunning.*)$"},
		Log:  t.Output(),
	}))
}
