/**
 * Stores the packs in a directory of backups all but uncompressed, and corrects their sizes and checksums. The fixture's own
 * compression then finds the pages that they have in common, which makes it several times smaller.
 */
import { createHash } from 'node:crypto';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { constants, gunzipSync, gzipSync, zstdCompressSync, zstdDecompressSync } from 'node:zlib';

const [backups] = process.argv.slice(2);
for (const volume of readdirSync(backups)) {
  const hasZstd = (name) => existsSync(path.join(backups, volume, `${name}.zst`));
  const fileOf = (name) => path.join(backups, volume, `${name}.${hasZstd(name) ? 'zst' : 'gz'}`);
  const read = (name) => (hasZstd(name) ? zstdDecompressSync : gunzipSync)(readFileSync(fileOf(name)));
  const write = (name, content) => {
    const params = { [constants.ZSTD_c_compressionLevel]: -100_000 };
    const body = hasZstd(name) ? zstdCompressSync(content, { params }) : gzipSync(content, { level: 0 });
    writeFileSync(fileOf(name), body);
    return { name, bytes: body.length, sha256: createHash('sha256').update(body).digest('hex') };
  };
  for (const id of readdirSync(path.join(backups, volume, 'base'))) {
    const manifest = JSON.parse(read(`base/${id}/manifest`));
    const packs = JSON.parse(read(manifest.packs.name)).map((pack) => ({
      ...pack,
      ...write(pack.name, read(pack.name)),
    }));
    manifest.packs = { ...manifest.packs, ...write(manifest.packs.name, JSON.stringify(packs)) };
    write(`base/${id}/manifest`, JSON.stringify(manifest));
  }
}
