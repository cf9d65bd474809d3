#!/bin/bash
# enclosure.sh COMMAND...: runs a command, as root, in namespaces and control groups of its own. It has no route to this
# machine, and cannot change the kernel's settings. When it ends, its containers, mounts and firewall rules end with it.
set -euo pipefail

# Prints the type, mount point and options of each hierarchy of control groups.
hierarchies() { findmnt --raw --noheadings --types cgroup,cgroup2 --output FSTYPE,TARGET,FS-OPTIONS; }

if [ "$1" = --inside ]; then
  shift
  mounted=$(hierarchies)
  umount --lazy /sys
  mount -t sysfs sysfs /sys
  grep -q ' /sys/fs/cgroup ' <<< "$mounted" || mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
  while read -r type target options; do
    mkdir -p "$target"
    mount -t "$type" -o "$options" "$type" "$target"
  done <<< "$mounted"
  mount -t tmpfs -o mode=755 tmpfs /run
  mount -t tmpfs tmpfs /dev/shm
  for settings in vm kernel fs; do mount --bind -o ro "/proc/sys/$settings" "/proc/sys/$settings"; done
  ip link set lo up
  exec "$@"
fi

groups=()
remove_groups() { [ ${#groups[@]} = 0 ] || find "${groups[@]}" -depth -type d -delete; }
trap remove_groups EXIT
while IFS=: read -r _ controllers own; do
  if [ -z "$controllers" ]; then filter=(--types cgroup2); else filter=(--types cgroup --options "$controllers"); fi
  target=$(findmnt --first-only --noheadings --output TARGET "${filter[@]}") || continue
  group=$target${own%/}/enclosure-$$
  mkdir "$group"
  groups+=("$group")
  # In version 1, a new set of processors is empty.
  [ "$controllers" != cpuset ] || for file in cpuset.cpus cpuset.mems; do cat "$group/../$file" > "$group/$file"; done
  # By default, a whole group would get as much processor time as one process outside.
  [ ! -e "$group/cpu.shares" ] || echo 4096 > "$group/cpu.shares"
done < /proc/self/cgroup

(
  for group in "${groups[@]}"; do echo $BASHPID > "$group/cgroup.procs"; done
  exec unshare --net --mount --pid --cgroup --ipc --uts --fork --kill-child --mount-proc catatonit -- bash "$0" --inside "$@"
) <&0 &
enclosure=$!
# The end of the first process is the end of all, and unshare returns after it.
trap 'kill -KILL $(cat /proc/$enclosure/task/$enclosure/children); wait $enclosure' INT TERM
wait $enclosure
