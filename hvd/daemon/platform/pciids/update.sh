#!/bin/sh
# Takes the names of vendors and devices from Debian's package pci.ids, with its notice of copyright, and without subsystems and classes.
set -eu
cd "$(dirname "$0")"
sed -e '/^C /,$d' -e '/^\t\t/d' /usr/share/misc/pci.ids | gzip -9n >pci.ids.gz
