#!/bin/bash
# on-arm64.sh STEP: the parts of run.sh that run on arm64.
set -euo pipefail
cd "$(dirname "$0")/../.."
. test/arm64/expect.sh
aurora() { echo "\$ aurora $*" && node bin/run.js "$@"; }
export PGDATABASE=postgres PGHOST=127.0.0.1
# Emulated on a busy machine, a primary may miss its heartbeats for many seconds.
export AURORA_COMPUTE_SETTINGS='{"failover":{"enabled":false,"aloneMs":0}}'
port_of() { [[ $(<"$AURORA_HOME/run/compute-$1.json") =~ $'\n  "port": '([0-9]+) ]] && echo "${BASH_REMATCH[1]}"; }
# PostgreSQL's own psql starts much sooner here than Node.js does.
PSQL=(psql)

engine() {
  echo "== The engine's tests"
  # esbuild only strips the types, so the host's static binary serves.
  ESBUILD_BINARY_PATH=$PWD/node_modules/@esbuild/linux-x64/bin/esbuild \
    node --import tsx/esm node_modules/mocha/bin/mocha.js --no-config --timeout 900000 --reporter dot \
    test/engine/rocksdb/contract.test.ts test/engine/pages/format.test.ts \
    test/engine/wal/crc32c.test.ts test/engine/log/permit.test.ts
}

moved() {
  echo "== A cluster that release 2d8c38b4 made on x64"
  export AURORA_HOME=$HOME/2d8c38b4
  aurora start -t 900
  export PGUSER=stored PGPORT=$(port_of compute1)
  expect "select count(*) from item" 2000
  expect "select count(*) from pg_logical_slot_get_changes('feed', null, null) where data like 'table%'" 2
  expect "commit prepared 'left open'" ''
  # Bytes above 127 in a trigram index: their order depends on whether char is signed.
  expect "create extension amcheck; create extension pg_trgm;
    insert into item (id, name) select n, 'größe ' || n from generate_series(10001, 12000) n;
    create index on item using gin (name gin_trgm_ops)" ''
  expect "select count(*), pg_is_in_recovery() from item where id between 1 and 10000" '2000|t' -p "$(port_of reader)"
  aurora stop -m immediate -t 900
}

new() {
  echo "== A new cluster"
  export AURORA_HOME=$HOME/new
  aurora initdb --storage-nodes 1 --locale C -E UTF8 -A trust --no-instructions
  aurora start -t 900
  export PGPORT=$(port_of compute1)
  expect "create table t as select generate_series(1, 10000) n" ''
  aurora stop -m immediate -t 900
  aurora start -t 900
  expect "select sum(n) from t" 50005000
  aurora stop -t 900
}

prepare() {
  echo "== $(uname -m): Node.js $(node -v), $(postgres -V), $(cc --version | head -1)"
  node bin/pagein.js
  ls dist/pagein
}

"$1"
