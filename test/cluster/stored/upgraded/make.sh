#!/bin/bash
# Makes a small cluster whose main has changed twice by a given release, kills its daemons, and packs it as ../make.sh does:
#   make.sh PROGRAM NAME BINDIR   PROGRAM is that release's bin/run.js (built), BINDIR has the programs of PostgreSQL 17
# It follows a server of 17, is promoted, is restored in place, gives up the state that this has kept, and is upgraded to 18.
# The directory "backups" in it has those of all three volumes, and "expected" their ids and a time at which each was main.
# ../../stored-upgraded.test.ts has the other expected values. Run it as root, with an account "postgres" for the server.
set -euo pipefail
program=$(realpath "$1")
here=$(cd "$(dirname "$0")" && pwd)
bindir=$(realpath "$3")
root=/tmp/fixture
cluster=$root/$2
source=$root/source
port=${PORT:-6790}
aurora() { node "$program" "$@"; }
pg() { setpriv --reuid postgres --regid postgres --clear-groups "$bindir/$1" "${@:2}"; }
sql() { aurora psql -XAtq -v ON_ERROR_STOP=1 -c "$1"; }
# Waits until the backups have all that main has committed, and notes the volume and the time under a name.
note() {
  until aurora backup check >/dev/null 2>&1; do sleep 1; done
  sql "select now()" >"$cluster/expected/$1.time"
  ls -t "$cluster/backups" | grep -vxFf <(cat "$cluster"/expected/*.id) >"$root/id"
  mv "$root/id" "$cluster/expected/$1.id"
  sleep 12 # the last segment is archived every ten seconds
}

mkdir -p "$root"
chmod 755 "$root"
cd "$root"
export AURORA_HOME=$cluster PGDATABASE=postgres AURORA_RESTART=off
unset PGHOST PGPORT PGUSER || true
install -d -o postgres "$source"
trap 'aurora stop -m immediate >/dev/null 2>&1 || true; pg pg_ctl -D "$source" -m immediate stop >/dev/null 2>&1 || true; rm -rf "$cluster" "$source"' EXIT
pg initdb -D "$source" --wal-segsize=1 --locale C -E UTF8 -U stored -A trust --no-instructions
pg pg_ctl -D "$source" -l "$source/log" -o "-p $((port + 1)) -k $source" -w start
on_source() { pg psql -Xq -h "$source" -p $((port + 1)) -U stored -c "$1"; }
on_source "create table item (id int primary key, v text); insert into item select g, 'copied' from generate_series(1, 400) g"
aurora follow start "postgresql://stored@127.0.0.1:$((port + 1))/postgres" -p "$port" --checkpoint fast --storage-nodes 1
on_source "insert into item select g, 'followed' from generate_series(401, 500) g"
pg pg_ctl -D "$source" -m fast -w stop
aurora follow promote
mkdir "$cluster/backups" "$cluster/expected"
touch "$cluster/expected/none.id"
aurora backup configure --to "file://$cluster/backups" --retention 3650d
aurora storage configure --history-window 1d
sql "insert into item values (501, 'promoted')"
whole=$(sql 'select pg_current_wal_flush_lsn()')
sql "insert into item values (502, 'mistake')"
note first

kept=$(aurora restore --to "$whole" --json | sed -n 's/.*"keptAs": *"\([^"]*\)".*/\1/p')
aurora restore --give-up "$kept"
sql "insert into item values (503, 'restored')"
note restored

aurora upgrade --to 18
sql "insert into item values (504, 'upgraded')"
note upgraded
rm "$cluster/expected/none.id"
# The node goes first, so that it never hears of the compute's end.
kill -KILL "$(head -n 1 "$cluster/storage/1/node.pid" | grep -o '^[0-9]*')"
aurora stop -m immediate

rm -rf "$cluster"/compute/*/* "$cluster"/log "$cluster"/branches/*/compute/*/* "$cluster"/branches/*/log
node "$here/uncompress.js" "$cluster/backups"
tar --sort=name --owner=0 --group=0 --numeric-owner -C "$root" -c "$2" | node -e '
  const { constants: c, createBrotliCompress } = require("node:zlib");
  const params = { [c.BROTLI_PARAM_QUALITY]: 9, [c.BROTLI_PARAM_LGWIN]: 28, [c.BROTLI_PARAM_LARGE_WINDOW]: 1 };
  process.stdin.pipe(createBrotliCompress({ params })).pipe(process.stdout);
' >"$here/$2.tar.br"
ls -l "$here/$2.tar.br"
