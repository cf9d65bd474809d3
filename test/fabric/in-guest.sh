#!/bin/bash
# in-guest.sh first|second CLUSTER: the parts of run.sh that run in the emulated machine, one for each boot.
set -euo pipefail
. test/arm64/expect.sh
aurora() { echo "\$ aurora $*" && node bin/run.js "$@" -t 900; }
export AURORA_HOME=/mnt/cluster AURORA_WARM_START=off AURORA_POOL_SIZE=32MB HOME=/run
export PGDATABASE=postgres PGUSER=postgres PGHOST=127.0.0.1
METRICS_PORT=9187
PSQL=(psql)

# The compute's disk is empty, and keeps too little for the table, so each scan needs its pages again.
start() {
  AURORA_COMPUTE_SETTINGS='{"failover": {"enabled": false, "aloneMs": 0}, "metricsPort": '$METRICS_PORT',
    "cacheBytes": 1048576, "switches": {"remoteMemory": "'$1'"}}' aurora start
  [[ $(cat "$AURORA_HOME"/run/compute-*.json) =~ $'\n  "port": '([0-9]+) ]]
  export PGPORT=${BASH_REMATCH[1]}
}

metric() {
  exec 3<>/dev/tcp/127.0.0.1/$METRICS_PORT
  printf 'GET /metrics HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n' >&3
  awk -v name="aurora_compute_$1" '$1 == name { print $2 }' <&3
}

# await METRIC LEAST COMMAND: repeats the command until the metric is reached.
await() {
  for ((round = 0; round < 10; round++)); do
    $3
    sleep 0.5
    value=$(metric "$1")
    ((value < $2)) || { echo "$1 = $value" && return; }
  done
  echo "$1 is $value, and should be at least $2"
  return 1
}

scan() { expect "select count(*), sum(id) from item" '500|125250'; }

first() {
  echo "== Queries over verbs, with the WAL on persistent memory"
  AURORA_POOL_DIR=/run/pool AURORA_STORAGE_SETTINGS='{"fabric": {"provider": "verbs", "host": "192.0.2.1"}}' \
    aurora storage start 1 --wal-dir /mnt/wal
  start always
  await remote_memory_hits_total 300 scan
  expect "create table note as select 'before the reboot' as text" ''

  echo "== The pool on persistent memory"
  aurora storage stop 1
  AURORA_POOL_DIR=/mnt/pool aurora storage start 1
  scan
  aurora stop
  sync
}

second() {
  echo "== After a reboot, with a last write to the WAL of which some words are missing"
  files=(/mnt/wal/1/log/*.log)
  { head -c 16 /dev/zero && printf '%0100d' 7; } >>"${files[-1]}"
  AURORA_POOL_DIR=/mnt/pool start auto
  scan
  await pool_hits_total 400 true
  grep 'torn tail' "$AURORA_HOME"/log/storage-1.log
  expect "select text from note" 'before the reboot'
  expect "insert into note values ('after it')" ''
}

unset AURORA_PORT_CLAIMS
[ "$1" = second ] || cp -a "$2" "$AURORA_HOME"
mount -t tmpfs run /run
export TMPDIR=/run
chmod 1777 /run
trap 'tail -n 30 "$AURORA_HOME"/log/*.log' ERR
set -E
"$1"
