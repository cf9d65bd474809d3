/** The retention keeps the pages of a pinned base backup, until the pin is removed or has expired. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { BaseWriter, type BaseSource } from '../../src/archive/base/base-writer.js';
import { readPacks, type BaseManifest } from '../../src/archive/base/page-index.js';
import { PINS, walName } from '../../src/archive/format/names.js';
import { VolumeStore, writeVolumeFacts, type VolumeFacts } from '../../src/archive/format/volume.js';
import { pinName, writePin } from '../../src/archive/pins.js';
import { applyRetention } from '../../src/archive/retention.js';
import { openStore } from '../../src/archive/stores/open.js';
import { surveyBackups } from '../../src/archive/survey.js';
import { lsn } from '../../src/engine/lsn.js';
import { useDirectory } from '../helpers/fixture.js';

const FORM = { timeline: 1, segmentSize: 1024 * 1024 };
const DAY_MS = 86_400_000;

describe('pins', () => {
  const scratch = useDirectory('for each test');

  const storeOf = (volumeId: string): VolumeStore =>
    new VolumeStore(openStore({ url: `file://${scratch.dir}`, access: null }), volumeId, null);

  async function backUp(store: VolumeStore, offset: number): Promise<BaseManifest> {
    const at = lsn(FORM.segmentSize + offset);
    await store.write(walName(at, FORM), Buffer.from('WAL'));
    const source: BaseSource = {
      lsn: at,
      control: { lastRecordLsn: lsn(at - 50) } as BaseSource['control'],
      committedAt: 0,
      fileSecret: null,
      archived: async () => undefined,
      rows: async () => [],
      parts: async () => [{ kind: 'slru', slru: 'xact', first: 0, count: 1 }],
      images: async () => [{ blkno: 0, version: at, image: randomBytes(100) }],
    };
    return new BaseWriter(store, source, null).write();
  }

  /** Returns a function that counts those of the base backup's objects that an instant restore reads. */
  async function pin(store: VolumeStore, base: BaseManifest): Promise<() => Promise<number>> {
    await writePin(store, pinName(base.id, 30, 'holder'));
    const objects = [base.packs, ...base.index, ...(await readPacks(store, base))];
    return async () => (await Promise.all(objects.map(({ name }) => store.has(name)))).filter(Boolean).length;
  }

  const after = (days: number): { retentionMs: number; now: Date } => ({
    retentionMs: 1,
    now: new Date(Date.now() + days * DAY_MS),
  });

  it('keep the pages of a base backup that has expired, until they expire too', async () => {
    const store = storeOf('volume');
    const left = await pin(store, await backUp(store, 100));
    const newest = await backUp(store, 200);
    for (const days of [2, 29]) {
      await applyRetention(store, FORM, after(days));
      assert.equal(await left(), 3);
      assert.deepEqual((await surveyBackups(store, FORM)).ids, [newest.id]);
    }
    await applyRetention(store, FORM, after(31));
    assert.deepEqual([await left(), await store.names(PINS)], [0, []]);
  });

  it('keep the pages of a former main', async () => {
    const [former, main] = [storeOf('former'), storeOf('main')];
    const since = new Date().toISOString();
    const mainHistory = ['former', 'main'].map((volumeId) => ({ volumeId, since }));
    const facts = { format: 1, ...FORM, encryption: null, mainHistory };
    await writeVolumeFacts(main.destination, { ...facts, volumeId: 'main' } as unknown as VolumeFacts);
    await writeVolumeFacts(main.destination, {
      ...facts,
      volumeId: 'former',
      closedAt: since,
    } as unknown as VolumeFacts);
    const left = await pin(former, await backUp(former, 100));
    await backUp(main, 200);
    const form = { ...FORM, volumeId: 'main' };
    assert.equal((await applyRetention(main, form, after(2))).bases, 1);
    assert.equal(await left(), 3);
    await former.delete((await former.names(PINS))[0]!);
    await applyRetention(main, form, after(2));
    assert.equal(await left(), 0);
  });
});
