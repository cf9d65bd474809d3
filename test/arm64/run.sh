#!/bin/bash
# npm run test:long -- arm64: the engine's tests and a cluster on an emulated arm64 machine; see docs/research/METHODS.md#linux-on-arm64.
# It needs Debian on x64 with Linux 6.7 or later. ARM64_DIR keeps the packages (1 GB) for the next run.
set -euo pipefail
cd "$(dirname "$0")/../.."
dir=${ARM64_DIR:-${TMPDIR:-/tmp}/openaurora-arm64}
home=$dir/root/home/user
mkdir -p "$dir"
[ -d "$dir/root" ] || test/arm64/debian.sh "$dir"
npm run --silent build >/dev/null

rm -rf "$home/openaurora" "$home/new" "$home/2d8c38b4"
mkdir "$home/openaurora"
cp -a .mocharc.json ./*.json bin dist lab src templates test "$home/openaurora"
cp -al node_modules "$home/openaurora" 2>/dev/null || cp -a node_modules "$home/openaurora"
(cd "$home/openaurora" && node test/arm64/add-packages.js \
  @harperfast/rocksdb-js-linux-arm64-glibc @node-rs/crc32-linux-arm64-gnu)
node --import tsx -e 'import("./test/helpers/stored-cluster.ts").then((m) => m.unpackCluster("2d8c38b4", process.argv[1]))' "$home"

emulated() { test/arm64/emulate.sh "$dir" bash openaurora/test/arm64/on-arm64.sh "$1"; }

there_and_back() {
  emulated moved
  echo "== The same cluster, back on $(uname -m)"
  back=$(mktemp -d)
  chmod 711 "$back"
  mv "$home/2d8c38b4" "$back"
  export AURORA_HOME=$back/2d8c38b4 PGDATABASE=postgres
  trap 'node bin/run.js stop -s -m immediate; rm -rf "$back"' EXIT
  node bin/run.js start -s -t 600
  . test/arm64/expect.sh
  PSQL=(node bin/run.js psql)
  expect "select count(*) from item where id > 10000" 2000
  expect "select bt_index_check('item_btree', true), (select count(*) from verify_heapam('item'))" '|0'
  expect "set enable_seqscan = off; select count(*) from item where name like '%größe%'" 2000
}

emulated prepare
emulated engine >"$dir/engine.log" 2>&1 &
engine=$!
emulated new >"$dir/new.log" 2>&1 &
new=$!
there_and_back >"$dir/moved.log" 2>&1 &
moved=$!
failed=
for step in engine new moved; do
  wait "${!step}" || failed="$failed $step"
  cat "$dir/$step.log"
done
[ -z "$failed" ] || { echo "FAILED:$failed"; exit 1; }
echo passed
