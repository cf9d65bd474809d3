/**
 * The time of commands from the shell's point of view: commands that need no server,
 * and `psql -c 'select 1'` against one, compared with PostgreSQL's own programs. Each round
 * runs every command once, so that a busy moment of the machine falls on all of them.
 *
 *   npm run bench -- startup        (ROUNDS=21)
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { lsn } from '../../src/engine/lsn.js';
import { packageRoot } from '../../src/engine/package-root.js';
import { segmentFileName } from '../../src/engine/wal/segments.js';
import { encodeLogicalMessage, encodeRecord, placeRecord } from '../../src/engine/wal/writer.js';
import { Rmgr } from '../../src/engine/wal/types.js';
import { DEFAULT_SETTINGS } from '../servers/postgres-instance.js';
import { median } from '../statistics.js';
import { inTurns } from '../turns.js';
import { describeMachine, numberSetting, onBench, print, table, timed } from './benchmark.js';

const rounds = numberSetting('ROUNDS', 21);
const PROGRAM = path.join(packageRoot(), 'bin', 'run.js');
const LOG = { segmentSize: 1024 * 1024, systemId: 1n, timeline: 1 };
const RECORDS = 100;

interface Command {
  readonly name: string;
  readonly program: string;
  readonly args: readonly string[];
}

async function run({ name, program, args }: Command, env: NodeJS.ProcessEnv): Promise<void> {
  const child = spawn(program, args, { env, stdio: ['ignore', 'ignore', 'pipe'] });
  let errors = '';
  child.stderr.on('data', (chunk: Buffer) => (errors += chunk.toString()));
  const [status] = (await once(child, 'close')) as [number | null];
  if (status !== 0) throw new Error(`${name} ended with ${status}: ${errors}`);
}

/** Writes a segment file with small records, and returns its path. */
async function writeSegment(dir: string): Promise<string> {
  const mainData = encodeLogicalMessage({ prefix: 'p', content: Buffer.from('m') });
  const bytes = Buffer.alloc(LOG.segmentSize);
  for (let i = 0, at = lsn(LOG.segmentSize), prevLsn = lsn(0); i < RECORDS; i++) {
    const record = encodeRecord({ rmid: Rmgr.LogicalMessage, info: 0, xid: 7, prevLsn, mainData });
    const placed = placeRecord(record, at, LOG);
    placed.bytes.copy(bytes, at - LOG.segmentSize);
    [at, prevLsn] = [placed.endLsn, placed.startLsn];
  }
  const file = path.join(dir, segmentFileName(LOG.timeline, 1, LOG.segmentSize));
  await fs.writeFile(file, bytes);
  return file;
}

const aurora = (name: string, ...args: string[]): Command => ({
  name: `\`aurora ${name}\``,
  program: process.execPath,
  args: [PROGRAM, ...args],
});

const machine = describeMachine();
await onBench(async (bench) => {
  const { root, host, port, user } = await bench.cluster({ settings: DEFAULT_SETTINGS });
  const segment = await writeSegment(await bench.folder());
  const select = ['-X', '-c', 'select 1', 'postgres'];
  const commands = [
    { name: '`node -e 0`', program: process.execPath, args: ['-e', '0'] },
    aurora('--version', '--version'),
    aurora('--help', '--help'),
    aurora('inspect wal FILE', 'inspect', 'wal', '-n', String(RECORDS), segment),
    aurora('isready', 'isready'),
    aurora('status', 'status'),
    aurora("psql -c 'select 1'", 'psql', ...select),
    {
      name: "PostgreSQL's `psql -c 'select 1'`",
      program: 'psql',
      args: ['-h', host, '-p', String(port), '-U', user, ...select],
    },
  ];
  const env = { ...process.env, AURORA_HOME: root, NODE_OPTIONS: '' };
  const found = await inTurns(commands, rounds, (command) => timed(() => run(command, env)));
  const rows = found.map((ms, i) => [commands[i]!.name, median(ms).toFixed(0), Math.min(...ms).toFixed(0)]);
  print(`Machine: ${machine} ${rounds} rounds.`, table(['', 'median ms', 'least ms'], rows));
});
