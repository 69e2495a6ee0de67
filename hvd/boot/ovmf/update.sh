#!/bin/sh
# Takes the firmware from Debian's package ovmf, in the version that is installed.
set -eu
cd "$(dirname "$0")"
cat /usr/share/OVMF/OVMF_VARS_4M.fd /usr/share/OVMF/OVMF_CODE_4M.fd | gzip -9n >flash.gz
dpkg-query -W -f '${Version}' ovmf >version.txt
cp /usr/share/doc/ovmf/copyright copyright
