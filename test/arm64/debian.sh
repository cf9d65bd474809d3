#!/bin/bash
# debian.sh DIR: unpacks Debian's arm64 packages of PostgreSQL, and Node.js, into DIR/root, and its qemu-user into DIR/qemu.
# The tree's cc is a cross compiler: an emulated one would take minutes for the page-in library.
# apt gets a state of its own, so nothing is installed on this machine.
set -euo pipefail
dir=$1
# The first suite with PostgreSQL 18.
suite=${SUITE:-forky}
apt=$dir/apt
mkdir -p "$apt"/{lists/partial,cache/archives/partial,none}
: >"$apt/status"
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian $suite main" >"$apt/sources.list"
cat >"$apt/apt.conf" <<CONF
Dir::Etc::SourceList "$apt/sources.list";
Dir::Etc::SourceParts "$apt/none";
Dir::State::Lists "$apt/lists";
Dir::State::status "$apt/status";
Dir::Cache "$apt/cache";
APT::Architectures { "arm64"; "amd64"; };
Acquire::Languages "none";
#clear APT::Update::Post-Invoke-Success;
CONF
get() { apt-get -qq -c "$apt/apt.conf" "$@"; }
get update
packages() { get -o APT::Architecture="$1" install --download-only --yes --no-install-recommends "${@:2}"; }
packages arm64 base-files bash coreutils dash libc-bin tar libatomic1 libstdc++6 postgresql-18
packages amd64 gcc-aarch64-linux-gnu libc6-dev-arm64-cross
(cd "$apt" && get download qemu-user:amd64)

root=$dir/root.partial
rm -rf "$root"
mkdir -p "$root"
for deb in "$apt"/cache/archives/*.deb; do
  dpkg-deb --fsys-tarfile "$deb" | tar -x -C "$root" --keep-directory-symlink --exclude=./usr/share/{doc,man}
done
# Debian's Node.js may be too old.
node=node-$(node --version)-linux-arm64
curl -fsS "https://nodejs.org/dist/$(node --version)/$node.tar.gz" | tar -xz -C "$root/usr" --strip-components=1 "$node/bin/node"
mkdir -p "$dir/qemu"
dpkg-deb --fsys-tarfile "$apt"/qemu-user_*.deb | tar -x -C "$dir/qemu" --strip-components=3 ./usr/bin/qemu-aarch64

# What the packages' scripts would have done.
ln -s aarch64-linux-gnu-gcc "$root/usr/bin/cc"
ln -sfn usr/lib64 "$root/lib64"
mkdir -p "$root/home/user"
echo 'user:x:1000:1000::/home/user:/bin/sh' >"$root/etc/passwd"
echo 'user:x:1000:' >"$root/etc/group"
echo '127.0.0.1 localhost' >"$root/etc/hosts"
mv "$root" "$dir/root"
