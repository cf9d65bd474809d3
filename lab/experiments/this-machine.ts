/** Experiment: the real syncs and round trips of this machine, which other experiments simulate. */
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import net from 'node:net';
import path from 'node:path';
import { Worker } from 'node:worker_threads';
import { STORAGE_SWITCHES } from '../../src/engine/lab/switches.js';
import { LogStore } from '../../src/engine/log/index.js';
import { lsn } from '../../src/engine/lsn.js';
import { logDisk } from '../../src/storage/volume/log/pretended-disk.js';
import type { Bench, Experiment, Figures, Plan, Point } from '../../src/experiment/index.js';
import { median } from '../statistics.js';
import { assertCount } from './counts.js';

/** The WAL of a small transaction. */
const COMMIT_BYTES = 400;
/** As a storage node has by default. */
const FILE_BYTES = 64 * 1024 * 1024;
/** Waits that are not counted: files are being created and code compiled. */
const WARM_UP = 50;

/** The other end of the connection, in a thread of its own; plain JavaScript, as a worker without a file is. */
const ECHO = `
  const { parentPort, workerData } = require('node:worker_threads');
  const server = require('node:net').createServer({ noDelay: true }, (socket) => socket.pipe(socket));
  server.listen(workerData, () => parentPort.postMessage(server.address()));
`;

/** `bytes` counts what has been synced, or has come back. */
async function waits(times: number, wait: () => Promise<void>, bytes: () => number): Promise<Figures> {
  const took: number[] = [];
  for (let i = -WARM_UP; i < times; i++) {
    const begun = performance.now();
    await wait();
    if (i >= 0) took.push((performance.now() - begun) * 1000);
    assertCount('bytes after a wait', bytes(), (WARM_UP + i + 1) * COMMIT_BYTES);
  }
  return { 'median, us': median(took) };
}

const times = ({ quick }: Plan): number => (quick ? 300 : 3000);

/**
 * Commits one after the other to the WAL of a storage node, on the disk of the system's temporary directory.
 */
async function syncs(bench: Bench, logInPlace: boolean): Promise<Figures> {
  const dir = path.join(await bench.folder(), 'log');
  const owner = { volumeId: 'this-machine', nodeId: '1' };
  const fs = logDisk({ ...STORAGE_SWITCHES, logInPlace }, FILE_BYTES);
  const log = await LogStore.create(dir, { ...owner, fileBytes: FILE_BYTES, fs }, lsn(0), [
    { epoch: 0, startLsn: lsn(0) },
  ]);
  const bytes = Buffer.alloc(COMMIT_BYTES, 1);
  try {
    const commit = async (): Promise<void> => {
      log.append(log.endLsn, bytes);
      await log.sync();
    };
    return await waits(times(bench.plan), commit, () => log.durableEnd);
  } finally {
    await log.close();
    rmSync(dir, { recursive: true });
  }
}

/** A message's round trip between two threads of this process. */
async function roundTrips(bench: Bench, isLocal: boolean): Promise<Figures> {
  const listen = isLocal ? { path: path.join(await bench.folder(), 's') } : { host: '127.0.0.1', port: 0 };
  await using echo = new Worker(ECHO, { eval: true, workerData: listen });
  const [address] = (await once(echo, 'message')) as [string | net.AddressInfo];
  const to = typeof address === 'string' ? { path: address } : { host: '127.0.0.1', port: address.port };
  const socket = net.connect({ ...to, noDelay: true });
  try {
    await once(socket, 'connect');
    const bytes = Buffer.alloc(COMMIT_BYTES, 1);
    let missing = 0;
    let back = (): void => undefined;
    socket.on('data', (part: Buffer) => {
      missing -= part.length;
      if (missing === 0) back();
    });
    const broken = once(socket, 'close').then(() => {
      throw new Error('the connection has ended');
    });
    broken.catch(() => undefined); // it always ends when the measurement is over
    const trip = (): Promise<void> =>
      new Promise((resolve) => {
        missing = bytes.length;
        back = resolve;
        socket.write(bytes);
      });
    return await Promise.race([waits(times(bench.plan), trip, () => socket.bytesRead), broken]);
  } finally {
    socket.destroy();
  }
}

const point = (series: string, x: string, measure: (bench: Bench) => Promise<Figures>): Point => ({
  series,
  x,
  prepare: (bench) => Promise.resolve({ measure: () => measure(bench) }),
});

const experiment: Experiment = {
  name: 'this-machine',
  question: 'What do a sync and a message take on this machine, and could they take less?',
  paper:
    'None: these are the figures to compare the others with. PostgreSQL writes its WAL into preallocated files, and so do most databases; OpenAurora lets its files grow.',
  method: `${COMMIT_BYTES} bytes at a time, one after the other: appended to the WAL of a storage node and synced, in the system's temporary directory (TMPDIR); and sent to another thread and back. The median of all, in microseconds.`,
  expect:
    'Each sync of a growing file must also record the new length in the journal of the file system, which is a second write to the disk; a file that was filled with zeros needs no such write. The gain depends on the disk, and not only on its speed. A unix socket does without the checks and acknowledgements of TCP, but most of a message is waking the thread that waits for it.',
  points: () => [
    point('sync', 'file that grows', (bench) => syncs(bench, false)),
    point('sync', 'file that is there', (bench) => syncs(bench, true)),
    point('message and answer', 'TCP', (bench) => roundTrips(bench, false)),
    point('message and answer', 'unix socket', (bench) => roundTrips(bench, true)),
  ],
  charts: [
    {
      title: 'How long does it take to make a commit durable?',
      value: 'median, us',
      kind: 'bars',
      series: ['sync'],
      x: { title: 'WAL file', unit: '' },
      y: { title: 'Time of a write and its sync, median', unit: 'us' },
    },
    {
      title: 'How long do a message and its answer take?',
      value: 'median, us',
      kind: 'bars',
      series: ['message and answer'],
      x: { title: 'Connection', unit: '' },
      y: { title: 'Round trip, median', unit: 'us' },
    },
  ],
};
export default experiment;
