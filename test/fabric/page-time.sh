#!/bin/bash
# page-time.sh EARLIER: the time of one page that a compute lacks, from a node in another network namespace. This build
# reads the node's pool through libfabric's tcp; the build in the directory EARLIER gets the page from the node's cache.
# It needs root, iproute2 and psql.
set -euo pipefail
declare -A program=([earlier]=$(realpath "$1")/bin/run.js [this]=$(realpath "$(dirname "$0")/../..")/bin/run.js)
declare -A port=([earlier]=5432 [this]=5433) node_port=([earlier]=5440 [this]=5450)
READS=${READS:-1500}
# Blocks that are this far apart are not fetched with their neighbours.
STRIDE=20
dir=$(mktemp -d)
chmod 711 "$dir"
export AURORA_WARM_START=off AURORA_POOL_SIZE=256MB AURORA_FABRIC=tcp PGPASSWORD=password
export AURORA_COMPUTE_SETTINGS='{"metricsPort": 9187, "switches": {"remoteMemory": "always"}}'

on() { ip netns exec "oa$$-$1" "${@:2}"; }
aurora() { on "$1" $([ $build = this ] || echo env -u AURORA_COMPUTE_SETTINGS) node "${program[$build]}" "${@:2}" -D "$dir/$build"; }
sql() { on compute psql -XAtq -h 127.0.0.1 -p "${port[$build]}" -U postgres -v ON_ERROR_STOP=1 "$@"; }
clean_up() {
  for build in earlier this; do aurora compute stop -s -m immediate || true; done
  for host in node compute; do ip netns delete "oa$$-$host"; done
  rm -rf "$dir"
}
trap clean_up EXIT

for host in node compute; do ip netns add "oa$$-$host" && on $host ip link set lo up; done
on node ip link add wire type veth peer name wire netns "oa$$-compute"
on node ip address add 192.0.2.1/24 dev wire
on compute ip address add 192.0.2.2/24 dev wire
for host in node compute; do on $host ip link set wire up; done
echo "$PGPASSWORD" >"$dir/password"

hits() {
  on compute bash -c "exec 3<>/dev/tcp/127.0.0.1/9187; printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3; cat <&3" |
    awk '$1 == "aurora_compute_remote_memory_hits_total" { print $2 }'
}

# The first pass lets the daemons compile their code, and the reader connect.
measure() {
  aurora compute compute stop compute1 -s
  aurora compute compute start compute1 -s
  sql -c 'select timed_reads(0)' -c 'select pg_sleep(1.5)' >/dev/null
  local before=$([ $build = earlier ] || hits)
  sql -c "select format('median %s µs, mean %s µs', percentile_disc(0.5) within group (order by us)::int, avg(us)::int)
    from timed_reads(11) us" -c 'select pg_sleep(0.3)' | tr -d '\n'
  [ $build = earlier ] || echo ", $(($(hits) - before)) of $READS from remote memory"
}

for build in earlier this; do
  aurora node initdb --storage-nodes 1 -p "${port[$build]}" --listen '*' --advertise "192.0.2.1:${node_port[$build]}" \
    --tls -U postgres --pwfile "$dir/password" --locale C --no-instructions >/dev/null
  aurora node storage start 1 -s
  aurora compute compute start compute1 -s
  sql -c "create table item (filler char(1000)) with (fillfactor = 10, autovacuum_enabled = off);
    insert into item select '' from generate_series(1, $READS * $STRIDE);
    create function timed_reads(first int) returns setof float8 language plpgsql as \$\$
      declare at tid; begun timestamptz;
      begin
        for at in select format('(%s,1)', b * $STRIDE + first)::tid from generate_series(0, $READS - 1) b order by md5(b::text)
        loop
          begun := clock_timestamp();
          perform from item where ctid = at;
          return next extract(epoch from clock_timestamp() - begun) * 1e6;
        end loop;
      end \$\$" -c 'vacuum item'
  echo "$build, while the cache fills: $(measure)"
done
for round in 1 2 3; do
  for build in earlier this; do echo "$build: $(measure)"; done
done
