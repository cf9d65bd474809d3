import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import { prepareVolume } from '../../src/archive/format/volume.js';
import { DirectoryStore } from '../../src/archive/stores/directory.js';
import { claimTimeline } from '../../src/archive/timelines.js';
import { DbError } from '../../src/base/errors.js';
import { useDirectory } from '../helpers/fixture.js';

describe('the timelines of a backup destination', () => {
  const temp = useDirectory('for each test');
  let store: DirectoryStore;
  const volume = (volumeId: string, timeline: number, systemIdentifier = '1'): Promise<unknown> =>
    prepareVolume(
      store,
      { volumeId, timeline, systemIdentifier, superuser: 'postgres', segmentSize: 1024 ** 2 },
      { encrypt: false, passphrase: null },
    );
  const claim = async (volumeId: string, lowest = 2): Promise<number> => {
    const { timeline, warning } = await claimTimeline(store, volumeId, lowest);
    assert.equal(warning, null);
    return timeline;
  };

  beforeEach(async () => {
    store = new DirectoryStore(temp.dir);
    await volume('a', 1);
  });

  it('are each given out once, whichever volume of the system is restored', async () => {
    await volume('other-system', 20, '2');
    assert.deepEqual([await claim('a'), await claim('a')], [2, 3]);
    await volume('b', 3);
    await volume('of-an-older-release', 5);
    assert.deepEqual([await claim('b'), await claim('a'), await claim('a', 10)], [6, 7, 10]);
  });

  it('differ for restores at the same time', async () => {
    await volume('b', 1);
    const claimed = await Promise.all(['a', 'a', 'b', 'b'].map((volumeId) => claim(volumeId)));
    assert.equal(new Set(claimed).size, 4, claimed.join());
  });

  it('are avoided, with a warning, if it cannot be written', async () => {
    await claim('a');
    store.put = () => Promise.reject(new DbError('BACKUP_STORE_DENIED', 'read-only'));
    const { timeline, warning } = await claimTimeline(store, 'a', 2);
    assert.equal(timeline, 3);
    assert.match(warning!, /timeline 3 is not recorded with the backups.*read-only/);
  });

  it('are not written to a directory that is not mounted', async () => {
    await fs.rm(temp.path('a'), { recursive: true });
    assert.match((await claimTimeline(store, 'a', 2)).warning!, /not mounted/);
    assert.deepEqual(await fs.readdir(temp.dir), []);
  });
});
