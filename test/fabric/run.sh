#!/bin/bash
# npm run test:long -- fabric: remote memory over tcp here, then over verbs and with persistent memory in an emulated
# machine. It needs root on Debian or Ubuntu for x64, and installs the packages below.
# FABRIC_DIR keeps the guest's kernel for the next run. With the argument "guest" only the emulated part runs.
set -euo pipefail
cd "$(dirname "$0")/../.."
packages=(libfabric-dev ibverbs-providers qemu-system-x86 iproute2 kmod cpio e2fsprogs)
dpkg -s "${packages[@]}" >/dev/null 2>&1 || apt-get install -y --no-install-recommends "${packages[@]}"
npm run --silent build >/dev/null
[ "${1:-}" = guest ] || NEEDS_FABRIC=1 npx mocha test/fabric/*.test.ts

dir=${FABRIC_DIR:-$(mktemp -d)}
mkdir -p "$dir"
chmod 711 "$dir"
rm -f "$dir/memory"
export AURORA_HOME=$dir/cluster
clean_up() {
  [ ! -d "$AURORA_HOME" ] || node bin/run.js stop -s -m immediate || true
  rm -rf "$AURORA_HOME" "$dir/memory"
  [ -n "${FABRIC_DIR:-}" ] || rm -rf "$dir"
}
trap clean_up EXIT

# All that need not be emulated is done here. Each row has a block of its own.
node bin/run.js initdb --storage-nodes 1 --locale C -E UTF8 -A trust -U postgres --no-instructions >/dev/null
export AURORA_WARM_START=off
node bin/run.js start -s
node bin/run.js psql -d postgres -qc "create table item (id int, filler char(1000)) with (fillfactor = 10, autovacuum_enabled = off);
  insert into item select g, '' from generate_series(1, 500) g" -c 'vacuum freeze item' -c "alter system set shared_buffers = '1MB'"
node bin/run.js restart -s
node bin/run.js stop -s

for boot in first second; do
  test/fabric/guest.sh "$dir" "bash test/fabric/in-guest.sh $boot $(printf %q "$AURORA_HOME")"
done
echo passed
