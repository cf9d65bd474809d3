#!/bin/sh
# The start of openaurora.service: starts this host's part of a cluster, and leaves a process behind that restarts a
# compute's daemon when it dies. Storage nodes restart themselves. That process is the unit's main one.
#   sh watch.sh CLUSTER-DIR PID-FILE
set -eu
dir=$1
pause=${WATCH_SECONDS:-5}

lives() {
  kill -0 "$(cat "$dir/run/compute-$1.pid" 2> /dev/null)" 2> /dev/null
}

# A compute stays down when it was stopped, when another writer took over, or when it was a point-in-time compute.
is_wanted() {
  ! grep -q '"past":' "$dir/run/compute-$1.json" &&
    ! tail -n 1 "$dir/log/compute-$1.log" | grep -qE '"msg":"stopped"|"code":"EPOCH_FENCED"'
}

# A start fails while there is no quorum, or no free space on the disk.
restart() {
  for try in $(seq 100); do
    echo "compute $1 has died: starting it, try $try of 100" >&2
    ! aurora compute start "$1" -D "$dir" --timeout 300 || return 0
    sleep $((pause * (try < 12 ? try : 12)))
    ! lives "$1" || return 0
  done
}

watch() {
  judged=
  while sleep "$pause"; do
    for file in "$dir"/run/compute-*.pid; do
      name=${file##*/compute-}
      name=${name%.pid}
      pid=$(cat "$file" 2> /dev/null) || continue
      case "$judged " in *" $name:$pid "*) continue ;; esac
      ! lives "$name" || continue
      judged="$judged $name:$pid"
      ! is_wanted "$name" || restart "$name"
    done
  done
}

aurora start -D "$dir" --timeout 300
watch &
echo $! > "$2"
