/** How much history nodes keep, as a command says it to one of them: all of them hear it, and keep it. */
import assert from 'node:assert/strict';
import { pino } from 'pino';
import { isDbError } from '../../src/base/errors.js';
import type { StorageClient } from '../../src/net/storage-client.js';
import { NO_HISTORY, type HistoryWindow } from '../../src/net/node-status.js';
import { STORAGE_DEFAULTS } from '../../src/storage/config.js';
import { WindowSetting } from '../../src/storage/volume/history/gc-service.js';
import type { PeerStatus } from '../../src/storage/volume/members/peer-status.js';
import { eventually } from '../helpers/cluster.js';
import { MiniWriter, TestVolume } from './volume.js';

const DAY = 86_400_000;
const GIB = 1024 ** 3;

describe('the history window', function () {
  this.timeout(120_000);
  let volume: TestVolume;
  const vacuumOf = async (client: StorageClient) => (await client.status()).vacuum;
  const holds = async (id: string, timeMs: number, bytes: number): Promise<void> => {
    const client = await volume.client(id);
    await volume.until(client, `the window of ${id}`, ({ vacuum }) => vacuum.retention.timeMs === timeMs);
    assert.deepEqual((await vacuumOf(client)).retention, { timeMs, bytes });
  };

  before(async () => {
    volume = await TestVolume.create(['n1', 'n2', 'n3'], []);
    for (const id of ['n1', 'n2']) await volume.start(id);
  });
  after(() => volume?.destroy());

  it('spreads from one node to the others, also to one that was away, and outlives a restart', async () => {
    const client = await volume.client('n1');
    assert.deepEqual((await vacuumOf(client)).window, { version: 0, timeMs: 600_000, bytes: GIB });
    const window = { version: 1, timeMs: DAY, bytes: 20 * GIB };
    assert.deepEqual(await client.configureHistory(window), window);
    await holds('n1', DAY, 20 * GIB);
    await holds('n2', DAY, 20 * GIB);
    await volume.start('n3');
    await holds('n3', DAY, 20 * GIB);
    for (const { id } of volume.nodes) await volume.stop(id);
    await volume.start('n3');
    await holds('n3', DAY, 20 * GIB);
  });

  it('is the one with the highest version, and the larger one when two have the same', async () => {
    const client = await volume.client('n3');
    const window = { version: 2, timeMs: 2 * DAY, bytes: GIB };
    assert.deepEqual(await client.configureHistory(window), window);
    assert.deepEqual(await client.configureHistory({ version: 2, timeMs: DAY, bytes: 9 * GIB }), window);
    assert.deepEqual(await client.configureHistory({ version: 1, timeMs: 9 * DAY, bytes: GIB }), window);
    await assert.rejects(client.configureHistory({ version: 3, timeMs: 0, bytes: GIB }), (err) =>
      isDbError(err, 'USAGE_HISTORY_WINDOW'),
    );
    await holds('n3', 2 * DAY, GIB);
  });
});

describe('the history window of a volume that is given up', function () {
  this.timeout(120_000);
  let volume: TestVolume;
  let writer: MiniWriter;
  after(async () => {
    writer?.close();
    await volume?.destroy();
  });

  it('lets a full node that has just started commit a little, and remove all before that', async () => {
    volume = await TestVolume.create(['n1'], ['CREATE TABLE note AS SELECT generate_series(1, 100)']);
    await volume.start('n1');
    await volume.stop('n1');
    const node = await volume.start('n1', {
      disk: { reserveBytes: 2 ** 52 },
      retention: { leaseMs: DAY },
      vacuum: { enabled: true, intervalMs: 50 },
    });
    await (await volume.client('n1')).configureHistory({ version: 1, ...NO_HISTORY });
    writer = new MiniWriter(volume, 1, 'give up', { ...volume.configuration, writeQuorum: 1, readQuorum: 1 });
    await writer.join('n1');
    await writer.lead();
    const end = volume.recording.recordEnds[1]!;
    writer.write(end);
    await eventually('the horizon has followed', () => (writer.heartbeat(), node.status().gcLsn >= end - 1));
    assert.equal(node.status().state, 'disk-full');
  });
});

describe('the history window of a node that has joined alone', () => {
  let stored: HistoryWindow | null;
  beforeEach(() => (stored = null));

  /** Starts the node, lets it hear these windows, and returns the time that garbage collection keeps. */
  function keptAfter(followsPeers: boolean, ...heard: [version: number, timeMs: number][]): number {
    const retention = { ...STORAGE_DEFAULTS.retention };
    const memory = { load: () => stored, save: (window: HistoryWindow) => void (stored = window) };
    new WindowSetting(memory, retention, followsPeers, pino({ enabled: false })).learn(
      heard.map(([version, timeMs]) => ({
        id: 'peer',
        status: { window: { version, timeMs, bytes: GIB } } as PeerStatus,
      })),
    );
    return retention.timeMs;
  }

  it("is the longest of its peers', also after a restart, until a command sets one", () => {
    assert.equal(keptAfter(true, [0, DAY], [0, 600_000]), DAY);
    assert.equal(keptAfter(true), DAY);
    assert.equal(keptAfter(true, [1, 1000], [0, DAY]), 1000);
    assert.equal(keptAfter(true, [0, DAY]), 1000);
  });

  it('is its own if it has been given one', () => {
    keptAfter(true, [0, DAY]);
    assert.equal(keptAfter(false, [0, DAY]), 600_000);
  });
});
