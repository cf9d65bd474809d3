/**
 * Encrypted pages cannot be compressed, and would make the fixture several times larger. So this stores the packs and
 * the WAL in a directory of backups with gzip's level 0, corrects their sizes and checksums, and leaves each as NAME.open:
 * its nonce and its content. The test encrypts them again, which gives the same bytes.
 */
import { createCipheriv, createDecipheriv, createHash, randomBytes, scryptSync } from 'node:crypto';
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { gunzipSync, gzipSync } from 'node:zlib';

const ENDING = '.gz.sealed';
const [backups] = process.argv.slice(2);
for (const volume of readdirSync(backups)) {
  const directory = path.join(backups, volume);
  const { encryption } = JSON.parse(readFileSync(path.join(directory, 'volume.json'), 'utf8'));
  const key = scryptSync(process.env.AURORA_BACKUP_PASSPHRASE, Buffer.from(encryption.salt, 'hex'), 32);
  const fileOf = (name) => path.join(directory, name + ENDING);
  const read = (name) => {
    const body = readFileSync(fileOf(name));
    const cipher = createDecipheriv('aes-256-gcm', key, body.subarray(0, 12));
    cipher.setAAD(Buffer.from(name)).setAuthTag(body.subarray(-16));
    return gunzipSync(Buffer.concat([cipher.update(body.subarray(12, -16)), cipher.final()]));
  };
  const write = (name, content) => {
    const [nonce, packed] = [randomBytes(12), gzipSync(content, { level: 0 })];
    const cipher = createCipheriv('aes-256-gcm', key, nonce).setAAD(Buffer.from(name));
    const body = Buffer.concat([nonce, cipher.update(packed), cipher.final(), cipher.getAuthTag()]);
    writeFileSync(`${fileOf(name)}.open`, Buffer.concat([nonce, packed]));
    rmSync(fileOf(name));
    return { name, bytes: body.length, sha256: createHash('sha256').update(body).digest('hex') };
  };
  const names = readdirSync(directory, { recursive: true })
    .filter((file) => file.endsWith(ENDING))
    .map((file) => file.slice(0, -ENDING.length));
  const written = new Map(
    names.filter((name) => /^(packs|tail|wals)\//.test(name)).map((name) => [name, write(name, read(name))]),
  );
  for (const name of names.filter((one) => one.endsWith('/manifest'))) {
    const manifest = JSON.parse(read(name));
    const packs = JSON.parse(read(manifest.packs.name)).map((pack) => ({
      ...pack,
      ...written.get(pack.name),
    }));
    write(name, JSON.stringify({ ...manifest, packs: write(manifest.packs.name, JSON.stringify(packs)) }));
  }
}
