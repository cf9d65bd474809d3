#!/bin/bash
# Makes a cluster that a given release has stopped during an instant restore, and packs it as ../make.sh does:
#   make.sh PROGRAM NAME   PROGRAM is that release's bin/run.js (built), NAME becomes NAME.tar.br beside this file
# The directory "backups" in it has the backups that it depends on, with its pin. "expected" has a time in the backups and
# one in its own history. ../../stored-instant.test.ts has the other expected values.
set -euo pipefail
program=$(realpath "$1")
here=$(cd "$(dirname "$0")" && pwd)
root=/tmp/fixture
cluster=$root/$2
original=$root/$2-original
backups=$root/$2-backups
port=${PORT:-6790}
aurora() { node "$program" "$@"; }
sql() { aurora psql -XAtq -v ON_ERROR_STOP=1 -c "$1"; }

mkdir -p "$backups"
chmod 755 "$root"
cd "$root"
unset PGHOST PGPORT PGUSER || true
export AURORA_HOME=$original PGDATABASE=postgres
trap 'aurora stop -m immediate >/dev/null 2>&1 || true; rm -rf "$cluster" "$original" "$backups"' EXIT
aurora initdb --storage-nodes 1 --wal-segsize=1 --locale C -E UTF8 -p "$port" -U stored -A trust -c autovacuum=off --no-instructions
aurora start
sql "create table item (id serial primary key, v text); insert into item (v) values ('first')"
sql "create table big as select n, repeat('x', 1900) v from generate_series(1, 8000) n"
aurora backup configure --to "file://$backups" --retention 3650d --schedule never
aurora backup start --wait
archived=$(sql 'select now()')
sql "insert into item (v) values ('replayed')"
aurora stop
node "$here/../upgraded/uncompress.js" "$backups"

export AURORA_HOME=$cluster
aurora restore "file://$backups" -D "$cluster" -p "$port" --storage-nodes 1 --instant
# Without this pack of the table "big", the fill cannot end.
pack=$(ls "$backups"/*/packs/*/7.gz | head -1)
mv "$pack" "$pack.away"
aurora start
mkdir "$cluster/expected"
echo "$archived" >"$cluster/expected/first.time"
sql "insert into item (v) values ('own')"
sql 'select now()' >"$cluster/expected/own.time"
sql "insert into item (v) values ('last')"
aurora stop
mv "$pack.away" "$pack"
test -e "$cluster/storage/1/instant-restore.json"

rm -rf "$cluster"/compute/*/* "$cluster"/log
mv "$backups" "$cluster/backups"
tar --sort=name --owner=0 --group=0 --numeric-owner -C "$root" -c "$2" | node -e '
  const { constants: c, createBrotliCompress } = require("node:zlib");
  const params = { [c.BROTLI_PARAM_QUALITY]: 9, [c.BROTLI_PARAM_LGWIN]: 28, [c.BROTLI_PARAM_LARGE_WINDOW]: 1 };
  process.stdin.pipe(createBrotliCompress({ params })).pipe(process.stdout);
' >"$here/$2.tar.br"
ls -l "$here/$2.tar.br"
