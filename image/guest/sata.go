package guest

import (
	"context"
	_ "embed"
)

// sataFiles has Debian's general kernel, since the one for clouds has no AHCI driver.
var sataFiles = Variant{
	Name: "sata", Packages: []string{"linux-image-amd64", "busybox-static", "redis-server", "grub-pc-bin", "grub-efi-amd64-bin"},
}

//go:embed sata.sh
var sataScript string

// BuildSATA is BuildMinimal for a guest as it comes from another hypervisor: it has GRUB for a BIOS
// and for UEFI, and its initrd has the AHCI driver and none for virtio. With cd it returns an ISO
// image in place of the disk, whose initrd only mounts that.
func BuildSATA(ctx context.Context, cd bool, log func(line string)) (string, error) {
	medium := "disk"
	if cd {
		medium = "cd"
	}
	script := minimalScript + "medium=" + medium + "\narguments='" + MinimalCmdline + "'\n" + sataScript
	return buildSmall(ctx, sataFiles, "sata"+medium, script, log)
}
