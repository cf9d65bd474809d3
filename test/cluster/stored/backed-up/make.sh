#!/bin/bash
# Makes a stopped cluster with backups with a given release, and packs it as ../make.sh does:
#   make.sh PROGRAM NAME   PROGRAM is that release's bin/run.js (built), NAME becomes NAME.tar.br beside this file
# Its node has its WAL in the directory "wal". It has a branch with a password of its own, and an unlogged table. "backups" has
# its backups, and "expected" a time in them. ../../stored-backed-up.test.ts has the other expected values.
set -euo pipefail
program=$(realpath "$1")
here=$(cd "$(dirname "$0")" && pwd)
root=/tmp/fixture
cluster=$root/$2
backups=$root/$2-backups
port=${PORT:-6790}
aurora() { node "$program" "$@"; }
sql() { aurora psql -XAtq -v ON_ERROR_STOP=1 "${@:2}" -c "$1"; }

mkdir -p "$backups"
chmod 755 "$root"
cd "$root"
unset PGHOST PGPORT PGUSER || true
export AURORA_HOME=$cluster PGDATABASE=postgres
trap 'aurora stop -m immediate >/dev/null 2>&1 || true; rm -rf "$cluster" "$cluster-wal" "$backups"' EXIT
aurora initdb --storage-nodes 1 --wal-segsize=1 --wal-dir "$cluster-wal" --locale C -E UTF8 -p "$port" -U stored -A trust \
  -c autovacuum=off --no-instructions
aurora start
mkdir "$cluster/expected"
sql "create table item (id serial primary key, v text); insert into item (v) values ('first')"
sql "create unlogged table scratch as select 1 as n"
aurora backup configure --to "file://$backups" --retention 3650d --schedule never --base-every 4GB
aurora backup start --wait
sql "insert into item (v) values ('archived')"
sql 'select now()' >"$cluster/expected/archived.time"
aurora branch create dev --password >"$cluster/expected/dev.url"
sql "insert into item (v) values ('dev')" --branch dev
sql "insert into item (v) values ('last')"
aurora stop

rm -rf "$cluster"/compute/*/* "$cluster"/log "$cluster"/branches/*/compute/*/* "$cluster"/branches/*/log
node "$here/../upgraded/uncompress.js" "$backups"
mv "$backups" "$cluster/backups"
mv "$cluster-wal" "$cluster/wal"
tar --sort=name --owner=0 --group=0 --numeric-owner -C "$root" -c "$2" | node -e '
  const { constants: c, createBrotliCompress } = require("node:zlib");
  const params = { [c.BROTLI_PARAM_QUALITY]: 9, [c.BROTLI_PARAM_LGWIN]: 28, [c.BROTLI_PARAM_LARGE_WINDOW]: 1 };
  process.stdin.pipe(createBrotliCompress({ params })).pipe(process.stdout);
' >"$here/$2.tar.br"
ls -l "$here/$2.tar.br"
