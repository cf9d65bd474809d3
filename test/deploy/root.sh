#!/bin/bash
# root.sh DIR CONDA: makes DIR/root, a Debian 12 that stands in for the hosts and for the base of the image. Node.js and
# PostgreSQL come from conda-forge, through the program CONDA, and are linked where Debian's packages have them.
set -euo pipefail
dir=$1
root=$dir/root.partial
rm -rf "$root" "$dir/programs"
"$2" create -qy -p "$dir/programs/node" --override-channels -c conda-forge nodejs=26
"$2" create -qy -p "$dir/programs/postgresql" --override-channels -c conda-forge postgresql=18
unshare --mount mmdebstrap --quiet --variant=apt --dpkgopt='path-exclude=/usr/share/doc/*' \
  --include=systemd,systemd-sysv,dbus,procps,iproute2,tini,curl,ca-certificates,git,gcc,libc6-dev bookworm "$root"

# These programs work only at the path that they were installed to.
mkdir -p "$root$dir"
cp -a "$dir/programs" "$root$dir"
ln -s "$dir"/programs/node/bin/{node,npm} "$root/usr/bin"
mkdir -p "$root/usr/lib/postgresql"
ln -s "$dir/programs/postgresql" "$root/usr/lib/postgresql/18"
chroot "$root" useradd --uid 1000 --create-home node
# The kernel is this machine's.
chroot "$root" systemctl --quiet mask systemd-sysctl systemd-binfmt systemd-modules-load console-getty
mv "$root" "$dir/root"
