#!/bin/sh
# Takes the BIOS and its VGA BIOS from Debian's package seabios, in the version that is installed.
set -eu
cd "$(dirname "$0")"
gzip -9n </usr/share/seabios/bios-256k.bin >bios.gz
cp /usr/share/seabios/vgabios-ramfb.bin vgabios.bin
dpkg-query -W -f '${Version}' seabios >version.txt
# Debian's file only refers to the texts of the licences.
cat /usr/share/doc/seabios/copyright /usr/share/common-licenses/LGPL-3 /usr/share/common-licenses/GPL-3 >copyright
