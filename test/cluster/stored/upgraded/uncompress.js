/**
 * Stores the packs in a directory of backups with gzip's level 0, and corrects their sizes and checksums. The fixture's own
 * compression then finds the pages that they have in common, which makes it several times smaller.
 */
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { gunzipSync, gzipSync } from 'node:zlib';

const [backups] = process.argv.slice(2);
for (const volume of readdirSync(backups)) {
  const fileOf = (name) => path.join(backups, volume, `${name}.gz`);
  const read = (name) => gunzipSync(readFileSync(fileOf(name)));
  const write = (name, content) => {
    const body = gzipSync(content, { level: 0 });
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
