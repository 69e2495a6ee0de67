#!/bin/sh
# Makes firmware.tar, which the image has as /lib/firmware: the files that the kernel's drivers load
# into their network cards. TestFirmwareFits tells which these are. Run build.sh afterwards, since
# vmlinuz has a copy of those in early.txt.
#
# The arguments are Debian's packages firmware-bnx2, firmware-bnx2x, firmware-intel-misc,
# firmware-misc-nonfree, firmware-qlogic and firmware-realtek, from the area non-free-firmware.
set -eu
[ $# -gt 0 ] || { echo "usage: $0 firmware-{bnx2,bnx2x,intel-misc,misc-nonfree,qlogic,realtek}_*.deb" >&2; exit 2; }
out=$(cd "$(dirname "$0")" && pwd)/firmware.tar
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
for package; do
	dpkg-deb -x "$package" "$work"
done
version=$(dpkg-deb -f "$1" Version)
cd "$work/usr/lib/firmware"
# Their licences permit to pass them on together with this notice.
{
	printf "From Debian's firmware-nonfree %s.\n\n" "$version"
	awk -v RS= -v ORS='\n\n' '
		/^Files: (bnx2|cxgb4|intel\/ice\/ddp|qed|rtl_nic|tigon)\// ||
		/^License: binary-redist-(firmware|Chelsio|Intel|QLogic-3|Realtek-permissive|Realtek-restrictive)\n/
	' ../../share/doc/firmware-qlogic/copyright
} >copyright
# These are for chips that this kernel's r8169 doesn't drive.
rm rtl_nic/rtl8107e-1.fw rtl_nic/rtl8125b-1.fw rtl_nic/rtl8125bp-2.fw rtl_nic/rtl8125d-2.fw rtl_nic/rtl8168g-1.fw rtl_nic/rtl8168h-1.fw
LC_ALL=C ls copyright bnx2/*.fw bnx2x/*-7.13.21.0.fw cxgb4/bcm8483.bin intel/ice/ddp/ice.pkg \
	qed/*-8.59.1.0.bin rtl_nic/*.fw tigon/tg3*.bin >"$work/files"
tar --format=ustar --dereference --hard-dereference --mtime=@0 --owner=0 --group=0 --numeric-owner --mode=a=rX -cf "$out" -T "$work/files"
