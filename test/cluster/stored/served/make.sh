#!/bin/bash
# Makes a small cluster with "aurora serve" of a given release, stops it, and packs it as ../make.sh does:
#   make.sh PROGRAM NAME   PROGRAM is that release's bin/run.js (built), NAME becomes NAME.tar.br beside this file
# It has a branch and an API key, and was restored in place. The directory "backups" in it has the encrypted backups of
# both volumes of main, and "expected" the key and a time at which each volume was main.
# ../../stored-served.test.ts has the other expected values.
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
export AURORA_HOME=$cluster PGDATABASE=postgres AURORA_BACKUP_PASSPHRASE='stored passphrase' LANG=C.UTF-8
POSTGRES_USER=stored POSTGRES_DB=postgres POSTGRES_PASSWORD='stored password' AURORA_DRAIN=1 AURORA_SQL_PORT=0 \
  AURORA_PORT=$port AURORA_GATEWAY_PORT=$((port + 1)) AURORA_READ_PORT=$((port + 2)) AURORA_HTTP_PORT=$((port + 3)) \
  node "$program" serve >"$root/$2.log" 2>&1 &
service=$!
trap 'kill $service 2>/dev/null && wait $service; rm -rf "$cluster" "$backups" "$root/$2.log"' EXIT
until curl -fs --noproxy '*' "127.0.0.1:$((port + 3))/ready" >/dev/null; do kill -0 $service; sleep 1; done
mkdir "$cluster/expected"
aurora api key create ci --restricted --json >"$cluster/expected/ci.json"
aurora backup configure --to "file://$backups" --encrypt --retention 3650d --schedule never
aurora storage configure --history-window 1d
sql "create table item (id serial primary key, v text); insert into item (v) values ('first')"
aurora backup start --wait
whole=$(sql 'select pg_current_wal_flush_lsn()')
sql "insert into item (v) values ('mistake')"
sql 'select now()' >"$cluster/expected/mistake.time"
aurora restore --to "$whole"
sql "insert into item (v) values ('restored')"
aurora branch create dev
sql "insert into item (v) values ('dev')" --branch dev
until aurora backup check >/dev/null 2>&1; do sleep 1; done
sleep 12 # the last segment is archived every ten seconds
kill $service
wait $service

rm -rf "$cluster"/compute/*/* "$cluster"/log "$cluster"/branches/*/compute/*/* "$cluster"/branches/*/log
mv "$backups" "$cluster/backups"
node "$here/unseal.js" "$cluster/backups"
tar --sort=name --owner=0 --group=0 --numeric-owner -C "$root" -c "$2" | node -e '
  const { constants: c, createBrotliCompress } = require("node:zlib");
  const params = { [c.BROTLI_PARAM_QUALITY]: 9, [c.BROTLI_PARAM_LGWIN]: 28, [c.BROTLI_PARAM_LARGE_WINDOW]: 1 };
  process.stdin.pipe(createBrotliCompress({ params })).pipe(process.stdout);
' >"$here/$2.tar.br"
ls -l "$here/$2.tar.br"
