#!/bin/sh
# Rebuilds vmlinuz beside this file: the distribution's kernel source package,
# the patches in patches/, duet.config over `make tinyconfig`, and the files of
# firmware.tar that early.txt names.
#
#   DUET_CACHE   where the source tree is kept between runs (default ~/.cache/duet)
#   KERNEL_SRC   the source archive (default /usr/src/linux-source-6.12.tar.xz)
#   JOBS         how many compilers at once (default: one for each CPU)
#
# A run with an unchanged archive and unchanged patches compiles only what the
# configuration changed. Dates and names of the machine stay out of the result.
set -eu

here=$(cd "$(dirname "$0")" && pwd)
archive=${KERNEL_SRC:-/usr/src/linux-source-6.12.tar.xz}
build=${DUET_CACHE:-$HOME/.cache/duet}/kernel
tree=$build/tree
limit=16777216
started=$(date +%s)

die() {
	echo "kernel: $*" >&2
	exit 1
}

# One line that names every program that is missing.
check_programs() {
	missing=
	for program in gcc make flex bison bc patch perl xz zstd; do
		command -v $program >/dev/null 2>&1 || missing="$missing $program"
	done
	[ -e /usr/include/libelf.h ] || missing="$missing libelf.h"
	[ -e "$archive" ] || missing="$missing $archive"
	[ -z "$missing" ] || die "missing:$missing; this installs them: go run ./image packages -kernel"
}

# The tree is made anew when the archive or a patch is not what it was made of.
unpack() {
	stamp=$({ ls -lL "$archive"; cat "$here"/patches/*.patch; } | sha256sum)
	[ "$(cat "$build/stamp" 2>/dev/null)" = "$stamp" ] && return
	echo "kernel: unpacking $archive into $tree"
	rm -rf "$tree" "$build/stamp"
	mkdir -p "$tree"
	tar -xJf "$archive" -C "$tree" --strip-components=1
	for p in "$here"/patches/*.patch; do
		echo "kernel: applying ${p##*/}"
		patch -d "$tree" -p1 -s --fuzz=0 <"$p" ||
			die "${p##*/} does not apply to $archive; adapt the patch to that source"
	done
	echo "$stamp" >"$build/stamp"
}

# Writes the list that duet.config names as the initramfs: what every kernel has
# there, and the early firmware. It has no /init, so the kernel mounts the root.
list_initramfs() {
	rm -rf duet-early
	mkdir -p duet-early/lib/firmware
	grep -v '^#' "$here/early.txt" | tar -xf "$here/firmware.tar" -C duet-early/lib/firmware --wildcards -T -
	{
		cat usr/default_cpio_list
		find duet-early -mindepth 1 -type d -printf 'dir /%P 0755 0 0\n' | LC_ALL=C sort
		find duet-early -type f -printf 'file /%P %p 0444 0 0\n' | LC_ALL=C sort
	} >duet-early.list
}

# A symbol whose dependency is missing vanishes silently: name those.
configure() {
	make -s tinyconfig
	scripts/kconfig/merge_config.sh -m .config "$here/duet.config" >/dev/null
	make -s olddefconfig
	lost=$(grep '^CONFIG_[A-Za-z0-9_]*=' "$here/duet.config" | grep -vxF -f .config || true)
	[ -z "$lost" ] || die "not in the final configuration (a dependency is missing):
$lost"
}

check_programs
unpack
cd "$tree"

export KBUILD_BUILD_USER=duet KBUILD_BUILD_HOST=duet KBUILD_BUILD_VERSION=1
KBUILD_BUILD_TIMESTAMP=$(date -u -d "@$(stat -Lc %Y Makefile)")
export KBUILD_BUILD_TIMESTAMP
list_initramfs
configure
make -s -j"${JOBS:-$(nproc)}" bzImage

size=$(stat -c %s arch/x86/boot/bzImage)
[ "$size" -le "$limit" ] || die "vmlinuz has $size bytes, the limit is $limit: take something out of duet.config"
cp arch/x86/boot/bzImage "$here/vmlinuz.new"
mv "$here/vmlinuz.new" "$here/vmlinuz"
# image/internal/outdated compares this with Debian's newest version.
if owner=$(dpkg-query -S "$archive" 2>/dev/null); then
	dpkg-query -W -f '${Version}\n' "${owner%%:*}"
else
	make -s kernelversion
fi >"$here/source.txt"
echo "kernel: Linux $(make -s kernelrelease), $size bytes, built in $(($(date +%s) - started)) s"
echo "kernel: uncompressed: $tree/vmlinux"
