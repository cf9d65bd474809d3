#!/bin/bash
# Makes a store with each of the two bindings of 2d4df45c, and kills the writer:
#   make.sh CHECKOUT      CHECKOUT is a built clone of that commit, with both bindings installed
# Each has compressed tables, range deletions, and rows in RocksDB's WAL alone. ../contract.test.ts has the expected rows.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cd "$1"
root=/tmp/fixture
mkdir -p "$root"
for binding in nxtedition harper; do
  AURORA_ROCKSDB=$binding node --import tsx --input-type=module - "$root/$binding" <<'JS' || [ $? = 137 ]
import { Rocks } from './src/engine/pages/rows/rocks.ts';
import { fill, key, rethrow, SIZES } from './test/engine/rocksdb/bindings.ts';
const db = await Rocks.open(process.argv[2], SIZES);
fill(db, 0, 10_000);
db.deleteRange(key(100), key(4000), rethrow);
await db.openAgain(null);
db.deleteRange(key(5000), key(9000), rethrow);
fill(db, 10_000, 10_100);
