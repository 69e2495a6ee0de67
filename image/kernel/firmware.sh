#!/bin/sh
# Makes firmware.tar, which the image has as /lib/firmware: the files that the drivers bnx2, bnx2x and qed load into their cards.
# Its arguments are Debian's packages firmware-bnx2, firmware-bnx2x and firmware-qlogic, from the archive area non-free-firmware.
set -eu
[ $# -gt 0 ] || { echo "usage: $0 firmware-bnx2_*.deb firmware-bnx2x_*.deb firmware-qlogic_*.deb" >&2; exit 2; }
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
	awk -v RS= -v ORS='\n\n' '/^Files: (bnx2|qed)\// || /^License: binary-redist-(firmware|QLogic-3)\n/' ../../share/doc/firmware-qlogic/copyright
} >copyright
tar --format=ustar --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner --mode=a=rX -cf "$out" \
	copyright bnx2/*.fw bnx2x/*-7.13.21.0.fw qed/*-8.59.1.0.bin
