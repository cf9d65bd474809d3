/**
 * `aurora inspect wal --verify` on the WAL of a real PostgreSQL: its findings, its output and its exit
 * status.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { testPostgres } from '../helpers/major.js';
import { formatLsn, lsn, type Lsn } from '../../src/engine/lsn.js';
import { segmentFileName } from '../../src/engine/wal/segments.js';
import { alterLog } from '../engine/redo/support/alter.js';
import { recordLog, type RecordedLog } from '../engine/pages/recorded-log.js';
import { MiniWriter, TestVolume } from '../storage/volume.js';
import { aurora, type CliResult } from './cli.js';
import { succeeded, useDirectory } from '../helpers/fixture.js';

const SEGMENT = 16 * 1024 * 1024;

/** Six keys fit on a page of the index. Each record brings an image of its page: together they fill more than a segment. */
const TALL = [
  'CREATE TABLE tall (k text PRIMARY KEY, n int)',
  'ALTER TABLE tall ALTER k SET STORAGE PLAIN',
  "INSERT INTO tall SELECT lpad(g::text, 1200, '0'), g FROM generate_series(1, 350) g",
  "INSERT INTO tall SELECT lpad((20000 + g * 7919 % 1009)::text, 1200, '0'), g FROM generate_series(1, 250) g",
];

interface Report {
  verified: boolean;
  start: string;
  end: string;
  base: string | null;
  records: number;
  compared: number;
  mismatched: number;
  failed: number;
  problem: string | null;
  mismatches: string[];
  types: { type: string; seen: number; compared: number; mismatched: number; adopted: number }[];
}

/** Drops the progress lines: they come every ten seconds, so on a busy machine more than once. */
const withoutProgress = (stderr: string): string => stderr.replace(/^verifying: \d+ .*\n/gm, '');

describe('aurora inspect wal --verify', function () {
  this.timeout(120_000);
  let log: RecordedLog;
  const temp = useDirectory();
  /** The WAL's last segment is not full; it begins with this LSN. */
  let lastLsn: Lsn;

  before(async () => {
    log = await recordLog({ full_page_writes: 'off', wal_consistency_checking: 'all' }, async (server) => {
      const client = await server.client();
      for (const statement of TALL) await client.query(statement);
      await client.query("CREATE TABLE t AS SELECT g AS id, 'row ' || g AS t FROM generate_series(1, 100) g");
      await client.query('INSERT INTO t SELECT g FROM generate_series(1, 1500) g');
    });
    lastLsn = log.records.at(-1)!.startLsn;
  });
  after(() => log?.destroy());

  const verify = (...args: string[]): Promise<CliResult> => aurora(['inspect', 'wal', '--verify', ...args]);
  const wal = (): string => path.join(log.finalDir, 'pg_wal');
  const segmentAt = (at: Lsn): string => segmentFileName(1, Math.floor(at / SEGMENT), SEGMENT);

  async function json(...args: string[]): Promise<Report> {
    const result = await verify('--json', ...args);
    assert.ok(result.stdout.startsWith('{'), result.stderr);
    return JSON.parse(result.stdout) as Report;
  }

  /** A copy of the WAL's directory, in which `change` changed the segment that holds `at`. */
  async function changedLog(name: string, at: Lsn, change: (bytes: Buffer) => void): Promise<string> {
    const directory = temp.path(name);
    await fs.cp(wal(), directory, { recursive: true });
    const file = path.join(directory, segmentAt(at));
    const bytes = await fs.readFile(file);
    change(bytes);
    await fs.writeFile(file, bytes);
    return directory;
  }

  it('verifies WAL against its base backup, prints a table of record types and exits with 0', async () => {
    const { status, stdout, stderr } = await verify('--base', log.baseDir, wal());
    assert.deepEqual([status, withoutProgress(stderr)], [0, '']);
    assert.match(stdout, /^record type +seen +applied +restored +compared +mismatched$/m);
    const row = /^Heap\/INSERT +(\d+) +(\d+) +0 +(\d+) +0$/m.exec(stdout)!;
    // An insertion on a page that an autovacuum has found all-visible changes the visibility map, too.
    assert.ok(Number(row[1]) > 500 && Number(row[2]) >= Number(row[1]) && row[2] === row[3], row[0]);
    assert.match(stdout, new RegExp(`^${log.records.length + 1} records from .* to `, 'm'));
    assert.match(stdout, /^base: data directory .* as of LSN 0\/[0-9A-F]+$/m);
    assert.match(stdout, /^\d+ pages compared, all as PostgreSQL made them$/m);
  });

  it('without --verify, selects and prints what pg_waldump does', async () => {
    const { bindir } = await testPostgres();
    const original = (args: string[]): Promise<{ stdout: string }> =>
      promisify(execFile)(path.join(bindir, 'pg_waldump'), args, { maxBuffer: 2 ** 28 });
    const [first, last] = [segmentAt(log.importLsn), segmentAt(lastLsn)];
    // The end lies within the last record.
    const range = [
      '-s',
      formatLsn(log.importLsn),
      '-e',
      formatLsn(lsn(lastLsn + 8)),
      '-r',
      'Btree',
      '-r',
      'XLOG',
    ];
    const images = (name: string): string[] => [
      '-q',
      '-n5',
      '--save-fullpage',
      temp.path(name),
      path.join(wal(), first),
    ];
    for (const args of [
      ['--path', log.finalDir, '-t', '1', ...range],
      ['-b', ...range, path.join(wal(), first), last],
      ['-z', '-r', 'Btree', '-s', formatLsn(log.importLsn), '-p', log.finalDir, first],
    ]) {
      const [theirs, ours] = await Promise.all([original(args), aurora(['inspect', 'wal', ...args])]);
      assert.deepEqual([ours.status, ours.stderr, ours.stdout], [0, '', theirs.stdout], args.join(' '));
    }
    await original(['-w', ...images('theirs')]);
    succeeded(await aurora(['inspect', 'wal', '-w', ...images('ours')]));
    const saved = async (name: string): Promise<unknown[]> =>
      Promise.all(
        (await fs.readdir(temp.path(name))).map(async (file) => [
          file,
          await fs.readFile(path.join(temp.path(name), file)),
        ]),
      );
    assert.deepEqual(await saved('ours'), await saved('theirs'));
    for (const [args, says] of [
      [images('ours'), /exists but is not empty/],
      [[path.join(wal(), last), first], /ENDSEG .* is before STARTSEG/],
      [['-s', formatLsn(lastLsn), path.join(wal(), first)], /is not inside file/],
      [['-t', '2', wal()], /no WAL segment files of timeline 2/],
    ] as const) {
      const { status, stderr } = await aurora(['inspect', 'wal', ...args]);
      assert.deepEqual([status, says.test(stderr)], [1, true], stderr);
    }
  });

  it('prints the same as JSON', async () => {
    const report = await json('--base', log.baseDir, log.finalDir);
    assert.deepEqual([report.verified, report.mismatched, report.failed, report.problem], [true, 0, 0, null]);
    assert.equal(report.end, formatLsn(log.records.at(-1)!.endLsn));
    assert.equal(
      report.types.reduce((sum, { seen }) => sum + seen, 0),
      report.records,
    );
    assert.ok(report.types.some(({ type, compared }) => type === 'Btree/SPLIT_R' && compared > 0));
  });

  it('trusts the first image of each page without a base, and compares the others', async () => {
    const report = await json('--start', formatLsn(log.importLsn), wal());
    const insert = report.types.find(({ type }) => type === 'Btree/INSERT_LEAF')!;
    assert.equal(report.verified, true);
    assert.ok(insert.adopted > 0 && insert.compared > 0 && insert.adopted + insert.compared === insert.seen);
  });

  it('finds one altered byte, shows both pages and the record, and exits with 1', async () => {
    let place = '';
    const directory = await changedLog('altered', log.importLsn, (bytes) => {
      const offset = log.importLsn % SEGMENT;
      const { altered } = alterLog(bytes.subarray(offset), log.importLsn, lsn(log.importLsn + 100_000));
      place = formatLsn(altered.startLsn);
    });
    const { status, stdout } = await verify('--base', log.baseDir, directory);
    assert.equal(status, 1);
    assert.match(stdout, new RegExp(`^${place} Heap/INSERT block 0 = .*: 1 byte\\(s\\) differ`, 'm'));
    assert.match(stdout, /^rmgr: Heap .*desc: INSERT/m);
    assert.match(stdout, /^ {4}here +xmin.*\n {4}PostgreSQL +xmin/m);
    // PostgreSQL's next image of the page is right again, and then differs from the altered one.
    assert.match(stdout, /^Heap\/INSERT( +\d+){4} +[12]$/m);
    assert.match(stdout, /^\d+ pages compared, [12] mismatched$/m);
    const report = await json('--base', log.baseDir, directory);
    assert.ok(!report.verified && report.mismatched > 0);
    assert.equal(report.mismatches.length, report.mismatched);
    // Judged by other types, or up to there, the WAL is right.
    succeeded(await verify('--base', log.baseDir, directory, '-q', '--rmgr', 'Btree'));
    const before = await verify('--base', log.baseDir, directory, '-q', '--end', place);
    assert.deepEqual([before.status, before.stdout, withoutProgress(before.stderr)], [0, '', '']);
  });

  it('checks only what --start, --limit and the filters select, but replays everything', async () => {
    const from = log.records[Math.floor(log.records.length / 2)]!;
    const report = await json('--base', log.baseDir, '--start', formatLsn(from.startLsn), '-n', '50', wal());
    assert.deepEqual([report.start, report.records, report.mismatched], [formatLsn(from.startLsn), 50, 0]);
    assert.ok(report.compared > 0);
    const heap = await json('--base', log.baseDir, '-r', 'Heap', path.join(wal(), segmentAt(lastLsn)));
    assert.ok(heap.types.every(({ type }) => type.startsWith('Heap/')));
    assert.ok(heap.compared > 0 && heap.mismatched === 0);
    assert.equal(Math.floor(parseInt(heap.start.slice(2), 16) / SEGMENT), Math.floor(lastLsn / SEGMENT));
  });

  it('distinguishes damaged WAL from its end, and exits with 1', async () => {
    const at = log.records[Math.floor(log.records.length / 3)]!;
    const directory = await changedLog('damaged', at.startLsn, (bytes) => {
      const offset = (at.startLsn % SEGMENT) + 30;
      bytes[offset] = bytes[offset]! ^ 1;
    });
    const { status, stdout } = await verify('--base', log.baseDir, directory);
    assert.equal(status, 1);
    assert.match(
      stdout,
      new RegExp(`the WAL cannot be read beyond .*: WAL record at ${formatLsn(at.startLsn)} has checksum`),
    );
    const cut = await changedLog('cut', lastLsn, (bytes) => bytes.fill(0));
    await fs.cp(path.join(log.finalDir, 'global'), temp.path('global'), { recursive: true });
    const zeros = await verify('-q', cut);
    assert.equal(zeros.status, 1);
    assert.match(zeros.stdout, /the cluster's last checkpoint is at/);
  });

  it('verifies nothing in WAL without images, and names the setting for them', async () => {
    const plain = await recordLog({}, async (server) => {
      await server.sql('CREATE TABLE t (id int); INSERT INTO t SELECT generate_series(1, 100)');
    });
    try {
      const { status, stdout, stderr } = await verify('--base', plain.baseDir, plain.finalDir);
      assert.deepEqual([status, stdout], [1, '']);
      assert.match(stderr, /error: nothing was verified: the \d+ records hold no page images/);
      assert.match(stderr, /hint: .*wal_consistency_checking = all/);
      const other = await verify('--base', plain.baseDir, wal());
      assert.match(other.stderr, /error: the WAL was written by a different cluster/);
    } finally {
      await plain.destroy();
    }
  });

  it('refuses invalid base backups', async () => {
    for (const [args, says] of [
      [['--base', temp.path('none'), wal()], /is not a PostgreSQL data directory/],
      [
        ['--base', log.finalDir, '--end', formatLsn(lastLsn), wal()],
        /the base is .* as of LSN .*, but the WAL/,
      ],
      [['--follow', wal()], /--follow/],
    ] as const) {
      const { status, stderr } = await verify(...args);
      assert.equal(status, 1);
      assert.match(stderr, says);
    }
    const { stderr } = await aurora(['inspect', 'wal', '--base', temp.dir, wal()]);
    assert.match(stderr, /--verify/);
  });

  it("uses a stopped node's own pages as the base, and leaves them as they are", async () => {
    const volume = await TestVolume.create(
      ['n1', 'n2'],
      [
        "ALTER SYSTEM SET wal_consistency_checking = 'all'",
        'SELECT pg_reload_conf()',
        'CREATE TABLE t (id int PRIMARY KEY, t text)',
        "INSERT INTO t SELECT g, 'text ' || g FROM generate_series(1, 1500) g",
        'UPDATE t SET id = id + 10000 WHERE id % 3 = 0',
      ],
    );
    try {
      const writer = new MiniWriter(volume, 1, 'writer');
      for (const { id } of volume.nodes) {
        await volume.start(id);
        await writer.join(id);
      }
      await writer.lead();
      writer.write(volume.recording.end);
      await writer.committed(volume.recording.end);
      await (await volume.client('n1')).waitApplied({ lsn: volume.recording.end, timeoutMs: 20_000 });
      writer.close();
      await volume.stop('n1');
      const node = volume.node('n1').dir;
      const names = async (): Promise<string[]> => (await fs.readdir(path.join(node, 'pages'))).sort();
      const before = await names();
      const report = await json(node);
      assert.deepEqual([report.verified, report.mismatched], [true, 0]);
      assert.equal(report.start, formatLsn(volume.recording.importLsn));
      assert.match(report.base!, /^pages of storage node .* as of LSN/);
      assert.ok(report.compared > 2000 && report.types.every(({ adopted }) => adopted === 0));
      const middle = volume.recording.recordEnds[Math.floor(volume.recording.recordEnds.length / 2)]!;
      const later = await json(node, '--start', formatLsn(middle));
      assert.ok(later.verified && later.compared > 500 && later.records < report.records);
      assert.deepEqual(await names(), before);
    } finally {
      await volume.destroy();
    }
  });
});
