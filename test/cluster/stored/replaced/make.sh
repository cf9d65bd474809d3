#!/bin/bash
# Makes two small clusters whose branches have got other volumes in every way, and packs them as ../make.sh does:
#   make.sh PROGRAM NAME   PROGRAM is that release's bin/run.js (built), NAME becomes NAME.tar.br beside this file
# "cluster" has had a second host, so its branches are in the members' document. "repository" uses aurora dev, with "data"
# as its data directory. "expected" has that release's answers, which ../../stored-replaced.test.ts compares.
set -euo pipefail
program=$(realpath "$1")
target=$(cd "$(dirname "$0")" && pwd)/$2.tar.br
root=/tmp/fixture/$2
port=${PORT:-6790}
aurora() { node "$program" "$@"; }
add() { aurora psql -Xq --branch "$1" -c "insert into item (v) values ('$2')"; }
now() { aurora psql -XAtq --branch "$1" -c 'select now()' | tee "$root/expected/$2.time"; }

mkdir -p "$root/expected" "$root/repository"
chmod 755 "$root" "$root/.."
cd "$root"
unset PGHOST PGPORT PGUSER || true
export AURORA_HOME=$root/cluster PGDATABASE=postgres AURORA_RESTART=off
trap 'for one in "$root"/{second,cluster} "$root"/data/*/dev/*/cluster; do aurora stop -m immediate -D "$one" >/dev/null 2>&1 || true; done; rm -rf "$root"' EXIT
aurora initdb --pg-version 17 --listen 127.0.0.1 --tls --storage-nodes 1 --wal-segsize=1 --locale C -E UTF8 -p "$port" -U stored -A trust --no-instructions
aurora start
aurora storage configure --history-window 3650d
aurora psql -c 'create table item (id serial primary key, v text)'
add main first
aurora branch create early --no-compute
aurora upgrade --to 18
aurora token create --compute | aurora join --token-file /dev/stdin -D "$root/second" --listen 127.0.0.2 -p $((port + 1))
add main upgraded
moment=$(now main upgraded)
add main mistake
now main mistake
aurora branch create orphan --no-compute
aurora restore --to "$moment"
add main restored

aurora branch create staging
add staging staged
aurora branch create child --parent staging --no-compute
aurora branch reset staging --preserve-under-name staging_before
add staging again
moment=$(now staging again)
add staging wrong
now staging wrong
aurora branch restore staging "^self@$moment" --preserve-under-name staging_wrong
aurora config set --branch staging work_mem=7MB

echo "update item set v = 'masked'" >mask.sql
aurora branch create masked --init-sql mask.sql --password --role stored
rm mask.sql
aurora branch create of_masked --parent masked --no-compute
aurora branch protect of_masked
aurora branch create deleted --no-compute
aurora branch delete deleted
aurora restore --give-up "$(aurora restore --json | node -p 'JSON.parse(fs.readFileSync(0)).kept[0].name')"

aurora branch list --json >expected/branches.json
aurora branch get main --json >expected/main.json
aurora restore --json >expected/restore.json
node --input-type=module -e '
  const { ClusterManager } = await import(process.argv[1] + "/../../dist/src/cluster/manager/manager.js");
  const entries = await new ClusterManager(process.env.AURORA_HOME).branches.entries();
  console.log(JSON.stringify(Object.fromEntries(entries.map(({ name, parent }) => [name, parent?.name ?? null]))));
' "$program" >expected/parents.json
aurora stop -D second
aurora stop
rm -rf second

unset AURORA_HOME PGDATABASE
export XDG_DATA_HOME=$root/data
cd repository
change() { aurora dev -- node "$program" psql -Xq -c "$1"; }
git init -q -b main --template=
git -c user.name=stored -c user.email=stored@example.com commit -q --allow-empty -m stored
change "create table item (id serial primary key, v text); insert into item (v) values ('first')"
change "insert into item (v) values ('undone')"
aurora dev undo
git switch -qc feature
change "insert into item (v) values ('feature')"
aurora dev checkpoint good
change "insert into item (v) values ('kept')"
change "insert into item (v) values ('undone')"
aurora dev undo
aurora dev history --json >../expected/history.json
aurora dev stop

cd "$root"
for one in cluster data/*/dev/*/cluster; do rm -rf "$one"/{,branches/*/}{compute/*/*,log,{run,sockets}/*.json}; done
rm -rf data/*/dev/*/bin-*
tar --sort=name --owner=0 --group=0 --numeric-owner -C "$root/.." -c "$2" | node -e '
  const { constants: c, createBrotliCompress } = require("node:zlib");
  const params = { [c.BROTLI_PARAM_QUALITY]: 9, [c.BROTLI_PARAM_LGWIN]: 28, [c.BROTLI_PARAM_LARGE_WINDOW]: 1 };
  process.stdin.pipe(createBrotliCompress({ params })).pipe(process.stdout);
' >"$target"
ls -l "$target"
