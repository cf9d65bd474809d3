#!/bin/bash
# Makes a small spread cluster with keys of the HTTP API by a given release, kills its daemons, and packs it as ../make.sh does:
#   make.sh PROGRAM NAME        PROGRAM is that release's bin/run.js (built), NAME becomes NAME.tar.br beside this file
# It has four nodes for three copies, a branch, and a vote that has been passed. The file "expected" in its directory has the
# keys, and the placement as that release showed it. ../../stored-spread.test.ts has the other expected values.
set -euo pipefail
program=$(realpath "$1")
target=$(cd "$(dirname "$0")" && pwd)/$2.tar.br
root=/tmp/fixture
cluster=$root/$2
aurora() { node "$program" "$@"; }

mkdir -p "$root"
chmod 755 "$root"
cd "$root"
export AURORA_HOME=$cluster PGDATABASE=postgres AURORA_RESTART=off
unset PGHOST PGPORT PGUSER || true
aurora initdb --storage-nodes 4 --copies 3 --wal-segsize=1 --locale C -E UTF8 -p "${PORT:-6790}" -U stored -A trust --no-instructions
trap 'aurora stop -m immediate >/dev/null 2>&1 || true; rm -rf "$cluster"' EXIT
aurora start
aurora psql -c "create table item (id int primary key, v text)" -c "insert into item select g, 'main' from generate_series(1, 500) g"
aurora branch create dev
aurora psql --branch dev -c "update item set v = 'dev' where id <= 100"
aurora stop --branch dev
aurora storage vote 4 --from 1
aurora storage configure --replace-after 1h
aurora inspect placement --wait
mkdir "$cluster/expected"
aurora inspect placement --groups --json >"$cluster/expected/placement.json"
aurora api key create admin --json >"$cluster/expected/admin.json"
aurora api key create ci --restricted --json >"$cluster/expected/ci.json"
aurora api key create former --json >"$cluster/expected/former.json"
aurora api key revoke former
aurora psql -c "delete from item where id > 400"
# The nodes go first, so that they never hear of the compute's end.
for node in "$cluster"/storage/*; do kill -KILL "$(head -n 1 "$node/node.pid" | grep -o '^[0-9]*')"; done
aurora stop -m immediate

rm -rf "$cluster"/compute/*/* "$cluster"/log "$cluster"/branches/*/compute/*/* "$cluster"/branches/*/log
tar --sort=name --owner=0 --group=0 --numeric-owner -C "$root" -c "$2" | node -e '
  const { constants: c, createBrotliCompress } = require("node:zlib");
  const params = { [c.BROTLI_PARAM_QUALITY]: 11, [c.BROTLI_PARAM_LGWIN]: 27, [c.BROTLI_PARAM_LARGE_WINDOW]: 1 };
  process.stdin.pipe(createBrotliCompress({ params })).pipe(process.stdout);
' >"$target"
ls -l "$target"
