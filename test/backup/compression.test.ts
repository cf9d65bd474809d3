/** Objects have the compression that their names say, also beside those that an earlier release wrote with gzip. */
import assert from 'node:assert/strict';
import { createCipheriv, randomBytes } from 'node:crypto';
import { gunzipSync, gzipSync, zstdDecompressSync } from 'node:zlib';
import { ZSTD } from '../../src/archive/format/compression.js';
import { VolumeStore } from '../../src/archive/format/volume.js';
import { listAll, type StoredObject } from '../../src/archive/stores/object-store.js';
import { openStore } from '../../src/archive/stores/open.js';
import { useDirectory } from '../helpers/fixture.js';

const MIB = 1024 * 1024;
const PACK = 'packs/id/1';

describe('the compression of objects', () => {
  const scratch = useDirectory('for each test');
  const storeOf = (key: Buffer | null = null): VolumeStore =>
    new VolumeStore(openStore({ url: `file://${scratch.dir}`, access: null }), 'volume', key);

  /** Writes an object as releases up to 0.14 did. */
  function putGzipped({ objects, key }: VolumeStore, name: string, text: string): Promise<boolean> {
    if (!key) return objects.put(`${name}.gz`, gzipSync(text));
    const nonce = randomBytes(12);
    const cipher = createCipheriv('aes-256-gcm', key, nonce).setAAD(Buffer.from(name));
    const sealed = [nonce, cipher.update(gzipSync(text)), cipher.final(), cipher.getAuthTag()];
    return objects.put(`${name}.gz.sealed`, Buffer.concat(sealed));
  }

  it('is zstd for WAL and pages, and gzip for what earlier releases must see', async () => {
    const store = storeOf();
    const large = ['wals/0/1', 'tail/0/1', PACK, 'base/id/rows', 'base/id/index-10'];
    const small = ['pins/id/30-holder', 'complete', 'base/id/manifest', 'base/id/packs', 'gaps/1', 'files/1'];
    for (const name of [...large, ...small]) await store.write(name, Buffer.from(name));
    for (const name of large)
      assert.equal(String(zstdDecompressSync(await store.objects.get(`${name}.zst`))), name);
    for (const name of small) assert.equal(String(gunzipSync(await store.objects.get(`${name}.gz`))), name);
  });

  it('keeps content of each length that a header codes differently', async () => {
    for (const length of [0, 255, 256, 65_791, 65_792, 6 * MIB]) {
      const bytes = randomBytes(length);
      assert.ok((await ZSTD.unpack(await ZSTD.compress(bytes))).equals(bytes), `${length} bytes`);
    }
  });

  it('shows a changed bit and a missing end, although no manifest has a checksum', async () => {
    const store = storeOf();
    const packed = await ZSTD.compress(randomBytes(MIB));
    const changed = Buffer.from(packed);
    changed[MIB / 2]! ^= 1;
    for (const body of [changed, packed.subarray(0, MIB / 2), packed.subarray(0, 3)]) {
      await store.objects.put('wals/0/1.zst', body);
      await assert.rejects(store.read('wals/0/1'), {
        code: 'BACKUP_DAMAGED',
        message: /^wals\/0\/1\.zst in/,
      });
    }
  });

  it('refuses an object that would unpack to more than 1 GB, or to more than its header says', async () => {
    // Each block of four bytes repeats a zero 128 k times.
    const blocks = Buffer.from(`${'02001000'.repeat(16_383)}03001000`, 'hex');
    const promising = (length: number): Buffer => {
      const header = Buffer.from('28b52ffd805000000000', 'hex');
      header.writeUInt32LE(length, 6);
      return Buffer.concat([header, blocks]);
    };
    await assert.rejects(ZSTD.unpack(promising(2048 * MIB)), /length of at most 1073741824 bytes/);
    await assert.rejects(ZSTD.unpack(promising(MIB)), /buffer/i);
  });

  for (const key of [null, randomBytes(32)])
    it(`may differ among ${key ? 'encrypted' : 'plain'} objects, which are listed, read and deleted alike`, async () => {
      const store = storeOf(key);
      const names = ['packs/id/0', PACK, 'packs/id/10', 'packs/id/2'];
      for (const name of [names[0]!, PACK, names[3]!]) await putGzipped(store, name, 'old');
      for (const name of [PACK, names[2]!]) await store.write(name, Buffer.from('new'));
      const contents = names.map(async (name) => String(await storeOf(key).read(name)));
      assert.deepEqual(await Promise.all(contents), ['old', 'new', 'new', 'old']);
      for (const [name, bytes] of await storeOf(key).sizes('packs/'))
        assert.equal((await storeOf(key).has(name))?.bytes, bytes);
      assert.deepEqual(await store.names('packs/', PACK), names.slice(2));
      assert.deepEqual(await store.names('packs/'), names);
      for (const name of names) await store.delete(name);
      assert.deepEqual(await listAll(store.objects, ''), []);
    });

  it('does not list a name twice whose two objects are on different pages', async () => {
    const store = storeOf();
    await putGzipped(store, PACK, 'old');
    const { bytes } = await store.write(PACK, Buffer.from('new'));
    const objects = await listAll(store.objects, '');
    store.objects.list = async function* () {
      for (const object of objects) yield* [[object], []];
    };
    const listed: StoredObject[] = [];
    for await (const page of store.list('packs/')) listed.push(...page);
    assert.deepEqual(
      listed.map((object) => [object.name, object.bytes]),
      [[PACK, bytes]],
    );
  });

  it('is part of the name that an error gives', async () => {
    const store = storeOf();
    await assert.rejects(store.read(PACK), { message: /there is no packs\/id\/1\.zst or \.gz in/ });
    await store.objects.put(`${PACK}.gz`, Buffer.from('x'));
    await assert.rejects(store.read(PACK), { code: 'BACKUP_DAMAGED', message: /^packs\/id\/1\.gz in/ });
  });
});
