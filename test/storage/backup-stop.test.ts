// A storage node that is told to stop while it makes a base backup does not wait for what no longer comes.
import assert from 'node:assert/strict';
import { setImmediate as turn } from 'node:timers/promises';
import { TAIL } from '../../src/archive/format/names.js';
import { prepareVolume, VolumeStore } from '../../src/archive/format/volume.js';
import type { BackupSettings } from '../../src/archive/settings.js';
import { openStore, storePlace } from '../../src/archive/stores/open.js';
import type { Lsn } from '../../src/engine/lsn.js';
import { MiniWriter, TestVolume } from './volume.js';
import { useDirectory } from '../helpers/fixture.js';

const HOUR_MS = 3_600_000;
const SEGMENT_BYTES = 16 * 1024 * 1024;

describe('the stop of a storage node during a base backup', function () {
  this.timeout(60_000);
  let volume: TestVolume;
  const directory = useDirectory();
  const { write } = VolumeStore.prototype;

  before(async () => {
    volume = await TestVolume.create(
      ['n1', 'n2', 'n3'],
      ['create table item (id int); insert into item select generate_series(1, 3000)'],
    );
  });
  after(async () => {
    VolumeStore.prototype.write = write;
    await volume?.destroy();
  });

  it('completes when everything is written but the WAL that belongs to the base backup', async () => {
    const [daemon] = await Promise.all(volume.nodes.map(({ id }) => volume.start(id)));
    const tool = await volume.client('n1');
    const writer = new MiniWriter(volume, 1, 'backup');
    for (const { id } of volume.nodes) await writer.join(id);
    await writer.lead();
    const { recordEnds } = volume.recording;
    const advance = async (at: Lsn): Promise<void> => {
      writer.write(at);
      await writer.committed(at);
      await tool.waitApplied({ lsn: at, timeoutMs: 30_000 });
    };
    await advance(recordEnds[Math.floor(recordEnds.length / 2)]!);

    let hasMore = false;
    let stopped: Promise<void> | null = null;
    const isOver = new Promise<void>((resolve) => {
      VolumeStore.prototype.write = async function (name, ...rest) {
        // The base backup covers what follows this piece of WAL, and the next piece is uploaded seconds
        // later.
        if (name.startsWith(TAIL) && !hasMore) {
          hasMore = true;
          await advance(recordEnds.at(-1)!);
        }
        const written = await write.call(this, name, ...rest);
        if (name.endsWith('/packs')) {
          stopped = daemon!.stop();
          // A destination that is a directory completes what was begun before the stop.
          while (!daemon!.home.backup['stopping'].signal.aborted) await turn();
          resolve();
        }
        return written;
      };
    });
    const settings: BackupSettings = {
      version: 1,
      place: storePlace(`file://${directory.dir}`),
      key: null,
      form: { timeline: 1, segmentSize: SEGMENT_BYTES },
      schedule: null,
      retentionMs: HOUR_MS,
      maxLagBytes: null,
      baseEvery: 'auto',
      baseAfterMs: 0,
    };
    const facts = {
      ...settings.form,
      volumeId: volume.volumeId,
      systemIdentifier: '1',
      superuser: 'postgres',
    };
    await prepareVolume(openStore(settings.place!), facts, { encrypt: false, passphrase: null });
    await tool.configureBackup({ ...settings });
    await isOver;
    // A node that waited for that WAL would wait ten minutes, which is longer than this test may take.
    await stopped;
    assert.ok(hasMore);
    writer.close();
    tool.close();
  });
});
