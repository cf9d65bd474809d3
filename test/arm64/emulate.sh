#!/bin/bash
# emulate.sh DIR COMMAND...: runs a command in the arm64 tree of debian.sh, as an ordinary user. Its children are
# emulated too, by a binfmt_misc rule that exists only in a namespace of its own (Linux 6.7 or later). Whatever it
# leaves running ends with it.
set -euo pipefail
if [ "$1" != --inside ]; then
  exec unshare --user --map-root-user --mount --pid --fork --kill-child "$0" --inside "$@"
fi
dir=$2
root=$dir/root
shift 2
mount -t proc proc "$root/proc"
mount --rbind /dev "$root/dev"
mount -t binfmt_misc binfmt_misc "$root/proc/sys/fs/binfmt_misc"
# The ELF header of an executable or a position-independent one for AArch64.
magic='\x7fELF\x02\x01\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x02\x00\xb7\x00'
mask='\xff\xff\xff\xff\xff\xff\xff\x00\xff\xff\xff\xff\xff\xff\xff\xff\xfe\xff\xff\xff'
echo ":aarch64:M::$magic:$mask:$dir/qemu/qemu-aarch64:PF" >"$root/proc/sys/fs/binfmt_misc/register"
# Not by exec: this shell is the namespace's first process, and collects the daemons that end.
# The processor is that of Graviton 2. It lacks pointer authentication, which is slow to emulate.
unshare --user --map-user=1000 --map-group=1000 --root="$root" --wd=/home/user \
  /usr/bin/env -i QEMU_CPU=neoverse-n1 HOME=/home/user USER=user PATH=/usr/lib/postgresql/18/bin:/usr/bin "$@" &
wait $!
