/** A backup records its major version of PostgreSQL, and only that one restores it. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { pathToFileURL } from 'node:url';
import { openCatalog } from '../../src/archive/catalog.js';
import { prepareVolume, writeVolumeFacts } from '../../src/archive/format/volume.js';
import { openStore, storePlace } from '../../src/archive/stores/open.js';
import { useDirectory } from '../helpers/fixture.js';

describe("a backup's major version", () => {
  const temp = useDirectory();

  it('is recorded, is 18 if absent, and is refused if it is another', async () => {
    const url = pathToFileURL(temp.dir).href;
    const store = openStore(storePlace(url));
    const volume = {
      volumeId: randomUUID(),
      systemIdentifier: '1',
      superuser: 'postgres',
      timeline: 1,
      segmentSize: 2 ** 24,
    };
    await prepareVolume(store, volume, { encrypt: false, passphrase: null });
    const { postgresMajor, ...earlier } = (await openCatalog(url, null)).volume;
    assert.equal(postgresMajor, 18);

    await writeVolumeFacts(store, earlier);
    assert.deepEqual((await openCatalog(url, null)).volume, { ...earlier, postgresMajor: 18 });

    await writeVolumeFacts(store, { ...earlier, postgresMajor: 20 });
    await assert.rejects(openCatalog(url, null), {
      code: 'VOLUME_OTHER_POSTGRES',
      message:
        /^the backup in .* belongs to PostgreSQL 20, but this release of OpenAurora runs PostgreSQL 17, 18 or 19$/,
    });
  });
});
