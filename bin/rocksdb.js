#!/usr/bin/env node
/**
 * Part of npm run build: copies RocksDB's add-on for x64 into dist/rocksdb, with its licences. An installation with
 * Node.js 20 uses that copy, since it does not get the package.
 */
import { copyFileSync, mkdirSync, renameSync } from 'node:fs';
import path from 'node:path';
import { addPackage, ROCKSDB_X64 } from './add-packages.js';

const OUT = path.join(import.meta.dirname, '../dist/rocksdb');
const ADDON = 'rocksdb-js.node';

mkdirSync(OUT, { recursive: true });
copyFileSync(path.join(import.meta.dirname, 'rocksdb-licenses.txt'), path.join(OUT, 'LICENSES.txt'));
// A running node may have the former file mapped.
copyFileSync(path.join(addPackage(ROCKSDB_X64), ADDON), path.join(OUT, `${ADDON}.new`));
renameSync(path.join(OUT, `${ADDON}.new`), path.join(OUT, ADDON));
