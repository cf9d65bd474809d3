#!/bin/bash
# Makes a small stopped cluster with a given release and packs it, for tests that later releases open what this one stored:
#   make.sh PROGRAM NAME [branch|restored|slots]   PROGRAM is that release's bin/run.js (built), NAME becomes NAME.tar.br beside this file
# In it: a table of each kind of index, a replica, a prepared transaction, a stored setting and statistics.
# "branch" adds the branch dev, with changes of its own. "restored" also deletes rows in main and undoes that by a restore in place.
# "slots" also has a logical slot with changes that are not yet confirmed and a physical slot, and dev is asleep at the stop.
# The path of PROGRAM is stored in the cluster, so put the release in a neutral place, such as /tmp/NAME.
# ../stored.test.ts has the expected values. Directories of computes and logs are left out: a start makes them again.
set -euo pipefail
program=$(realpath "$1")
target=$(cd "$(dirname "$0")" && pwd)/$2.tar.br
root=/tmp/fixture
cluster=$root/$2
port=${PORT:-6790}
aurora() { node "$program" "$@"; }

mkdir -p "$root"
chmod 755 "$root"
cd "$root"
export AURORA_HOME=$cluster PGDATABASE=postgres
unset PGHOST PGPORT PGUSER || true
options=()
[ "${3:-}" != slots ] || options=(-c wal_level=logical -c idle_replication_slot_timeout=0)
aurora initdb --storage-nodes 3 --wal-segsize=1 --locale C -E UTF8 -p "$port" -U stored -A trust \
  -c max_prepared_transactions=4 "${options[@]}" --no-instructions
trap 'aurora stop -m immediate >/dev/null 2>&1 || true' EXIT
aurora start
aurora replica add reader
aurora psql -v ON_ERROR_STOP=1 <<'SQL'
create table item (id int, name text, words text[], area point, at int4range, day date);
insert into item select n, 'name ' || n, array['w' || n % 10, 'all'], point(n, -n), int4range(n, n + 5), date '2020-01-01' + n
  from generate_series(1, 2000) n;
create index item_btree on item using btree (id);
create index item_hash on item using hash (name);
create index item_gin on item using gin (words);
create index item_gist on item using gist (at);
create index item_spgist on item using spgist (area);
create index item_brin on item using brin (day);
alter system set work_mem = '5MB';
select pg_reload_conf();
vacuum analyze item;
SQL
if [ -n "${3:-}" ]; then
  aurora branch create dev
  aurora psql --branch dev -v ON_ERROR_STOP=1 -c "insert into item select * from item where id = 1234" -c "delete from item where id <= 100"
fi
if [ "${3:-}" = restored ]; then
  whole=$(aurora psql -XAtc 'select pg_current_wal_flush_lsn()')
  aurora psql -c 'delete from item where id > 1500'
  aurora restore --to "$whole"
fi
if [ "${3:-}" = slots ]; then
  aurora psql -v ON_ERROR_STOP=1 <<'SQL'
create table event (id int primary key);
select pg_create_physical_replication_slot('standby', true);
select pg_create_logical_replication_slot('feed', 'test_decoding');
insert into event values (1);
select count(*) from pg_logical_slot_get_changes('feed', null, null);
insert into event values (2);
select pg_switch_wal();
insert into event values (3);
drop table event;
SQL
  aurora compute set primary --suspend-after 1h --branch dev
  aurora compute suspend primary --branch dev
fi
aurora psql -v ON_ERROR_STOP=1 <<'SQL'
begin;
insert into item (id, name) values (-1, 'prepared');
prepare transaction 'left open';
SQL
aurora stop
trap - EXIT

rm -rf "$cluster"/compute/*/* "$cluster"/log "$cluster"/branches/*/compute/*/* "$cluster"/branches/*/log
# Three copies of nearly the same pages: a window that reaches from one to the next makes them one.
tar --sort=name --owner=0 --group=0 --numeric-owner -C "$root" -c "$2" | node -e '
  const { constants: c, createBrotliCompress } = require("node:zlib");
  const params = { [c.BROTLI_PARAM_QUALITY]: 11, [c.BROTLI_PARAM_LGWIN]: 27, [c.BROTLI_PARAM_LARGE_WINDOW]: 1 };
  process.stdin.pipe(createBrotliCompress({ params })).pipe(process.stdout);
' >"$target"
[ -n "${KEEP:-}" ] || rm -rf "$cluster"
ls -l "$target"
