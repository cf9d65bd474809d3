/**
 * PG_MAJOR=N node --import tsx test/engine/pages/stored-wal/record.ts: records test/workloads/visibility.sql, so that
 * stored-wal.test.ts covers the redo of a version that is not installed.
 */
import { execFileSync } from 'node:child_process';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { brotliCompressSync } from 'node:zlib';
import { splitPages } from '../../../../src/engine/copies/catalog.js';
import { formatLsn, lsn } from '../../../../src/engine/lsn.js';
import { openWalDirectory } from '../../../../src/engine/wal/segments.js';
import { ForkNumber } from '../../../../src/engine/wal/types.js';
import { relationsIn } from '../../../../src/storage/import/import-source.js';
import { TEST_MAJOR } from '../../../helpers/major.js';
import { startPlainPostgres } from '../../../helpers/plain-postgres.js';
import { runSqlFile } from '../../redo/support/workload.js';
import { stateOfFiles } from '../effects/directory-state.js';
import { recordLog } from '../recorded-log.js';
import { digestOf, recordingFile, type Recording } from './recording.js';

const DATABASE = { spcOid: 1663, dbOid: 5 };
const FIRST_USER_OID = 16384;

const log = await recordLog({ full_page_writes: 'off' }, async (server) => {
  await runSqlFile(await server.client(), 'visibility.sql');
  if (TEST_MAJOR.decodesOnDemand)
    await server.sql(`select pg_create_logical_replication_slot('s', 'pgoutput')`);
});
try {
  const control = await fs.readFile(path.join(log.baseDir, 'global', 'pg_control'));
  await fs.cp(path.join(log.finalDir, 'pg_wal'), path.join(log.baseDir, 'pg_wal'), { recursive: true });
  const settings = { restore_command: 'false', hot_standby: 'off', autovacuum: 'off' };
  await using recovered = await startPlainPostgres({
    copyOf: log.baseDir,
    signalFile: 'recovery.signal',
    settings,
  });
  await recovered.stop();
  const forks: Recording['forks'] = [];
  for (const { relNumber, fork, files } of await relationsIn(recovered.dataDir, `base/${DATABASE.dbOid}`)) {
    if (relNumber < FIRST_USER_OID || fork === ForkNumber.fsm) continue;
    const pages = splitPages(await fs.readFile(files[0]!)).map((page) => digestOf(page, fork));
    forks.push({ ...DATABASE, relNumber, fork, pages });
  }
  const multixacts = [...(await stateOfFiles(recovered.dataDir)).slrus]
    .filter(([name]) => name.startsWith('multixact'))
    .map(([name, page]) => [name, digestOf(page, null)]);
  const run = (program: string, ...args: string[]): string =>
    execFileSync(path.join(recovered.install.bindir, program), args, {
      encoding: 'utf8',
      maxBuffer: 2 ** 26,
    });
  const shown = (label: string): string | undefined =>
    new RegExp(`${label}: +(\\w+)`).exec(run('pg_controldata', log.finalDir))?.[1];
  const [begin, end] = [log.importLsn, log.records.at(-1)!.endLsn];
  const directory = await openWalDirectory(log.finalDir);
  let wal = Buffer.alloc(0);
  while (begin + wal.length < end)
    wal = Buffer.concat([wal, await directory.read(lsn(begin + wal.length), end)]);
  await directory.close();
  const recording: Recording = {
    control: control.toString('base64'),
    wal: wal.toString('base64'),
    begin,
    forks,
    multixacts: Object.fromEntries(multixacts),
    counters: {
      nextMulti: Number(shown('NextMultiXactId')),
      nextMultiOffset: Number(shown('NextMultiOffset')),
      ...(shown('logical decoding') && { logicalDecoding: shown('logical decoding') === 'on' }),
    },
    lines: run(
      'pg_waldump',
      '-p',
      path.join(log.finalDir, 'pg_wal'),
      '-s',
      formatLsn(begin),
      '-e',
      formatLsn(end),
    )
      .split('\n')
      .filter((line) => /^rmgr: (?!Transaction)/.test(line)),
  };
  await fs.writeFile(recordingFile(TEST_MAJOR.postgresMajor), brotliCompressSync(JSON.stringify(recording)));
} finally {
  await log.destroy();
}
