/** One volume's part of a backup destination. Objects are compressed and, if there is a key, encrypted. */
import { hkdfSync, randomBytes, scrypt, timingSafeEqual, webcrypto } from 'node:crypto';
import { promisify } from 'node:util';
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import type { Lsn } from '../../engine/lsn.js';
import type { MainPeriod } from '../../engine/main-periods.js';
import { majorOf, type OfMajorVersion } from '../../engine/majors.js';
import { below, noObject, sha256, type ObjectStore, type StoredObject } from '../stores/object-store.js';
import { GZIP, ZSTD, type Compression } from './compression.js';
import { compressionOf, VOLUME_OBJECT, type SegmentForm } from './names.js';
import { BACKUP_FORMAT, decodeVolumeFacts, formerReadings } from '../../migrations/backups.js';

const NONCE_BYTES = 12;
const KEY_BYTES = 32;

/** The content of volume.json. */
export interface VolumeFacts extends SegmentForm, OfMajorVersion {
  readonly format: number;
  readonly volumeId: string;
  readonly systemIdentifier: string;
  /** The cluster's superuser; a restored cluster has the same. */
  readonly superuser: string;
  /** Null: not encrypted. `check` detects a wrong passphrase. */
  readonly encryption: { readonly salt: string; readonly check: string } | null;
  /** The history of its cluster's main, if this volume has been main. Another volume may have a newer one. */
  readonly mainHistory?: readonly MainPeriod[] | undefined;
  /** When its backups were closed, because another volume had replaced it. ISO 8601. */
  readonly closedAt?: string | undefined;
  /** The end of its committed WAL then, which the archive must reach. Absent if it had no base backup. */
  readonly closedLsn?: string | undefined;
  /** The retention has begun to remove its closed backups. */
  readonly isExpired?: true | undefined;
  /** Its backups are those of a branch other than main. Releases up to 0.5 do not record that. */
  readonly isBranch?: true | undefined;
  /** The cluster that writes these backups (ownership.ts). Releases up to 0.7 do not record it. */
  readonly owner?: Owner | undefined;
  /** Read it with ancestorsOf(). */
  readonly lineage?: { readonly volumeId: string; readonly ancestors: readonly Ancestor[] } | undefined;
}

export interface Owner {
  /** Derived from the secret of the cluster's members, which a copied or moved cluster renews. */
  readonly id: string;
  /** Where that secret was, on the host that recorded the owner. */
  readonly secretFile: string;
}

/** A volume that another was made from. */
export interface Ancestor {
  readonly volumeId: string;
  /** Both have the same WAL up to here. */
  readonly lsn: Lsn;
}

/** The volumes whose base backups can restore this one, the nearest first. */
export function ancestorsOf({
  volumeId,
  lineage,
}: Partial<Pick<VolumeFacts, 'volumeId' | 'lineage'>>): readonly Ancestor[] {
  // Earlier releases copy the field into the volume.json of the next volume.
  return lineage && lineage.volumeId === volumeId ? lineage.ancestors : [];
}

/** The facts of a volume whose backups continue. */
export const NOT_CLOSED = { closedAt: undefined, closedLsn: undefined, isExpired: undefined } as const;

/** Size and checksum of a stored object, as manifests and lists of packs record them. */
export interface Written {
  readonly name: string;
  readonly bytes: number;
  readonly sha256: string;
}

/**
 * The objects of one volume. Names are given without their suffixes. Compression, hashing and encryption run
 * in other threads. Throws the same errors as ObjectStore, and BACKUP_DAMAGED for an object that differs from
 * what was written.
 *
 * An object that now gets zstd may be there with gzip, from an earlier release. If it is there with both, zstd counts.
 */
export class VolumeStore {
  readonly objects: ObjectStore;
  /** The objects that now get zstd, and that a listing or a read has found with gzip. */
  private readonly gzipped = new Set<string>();
  private readonly cipherKey: Promise<webcrypto.CryptoKey> | null;

  constructor(
    readonly destination: ObjectStore,
    volumeId: string,
    readonly key: Buffer | null,
  ) {
    this.objects = below(destination, volumeId);
    this.cipherKey =
      key && webcrypto.subtle.importKey('raw', new Uint8Array(key), 'AES-GCM', false, ['encrypt', 'decrypt']);
  }

  /** `ifAbsent`: for objects whose bytes are the same from every node. */
  async write(name: string, bytes: Buffer, options: { ifAbsent?: boolean } = {}): Promise<Written> {
    return this.writeCompressed(name, await compressionOf(name).compress(bytes), options);
  }

  /** Like write(), for bytes that have been compressed with compressionOf(name). */
  async writeCompressed(
    name: string,
    packed: Buffer,
    options: { ifAbsent?: boolean } = {},
  ): Promise<Written> {
    const body = await this.seal(name, packed);
    const checksum = await sha256(body);
    await this.objects.put(name + this.ending(compressionOf(name)), body, { ...options, checksum });
    return { name, bytes: body.length, sha256: checksum };
  }

  /** `written`: the size and checksum to check against. */
  async read(name: string, written?: Written): Promise<Buffer> {
    const { body, compression } = await this.get(name);
    const damaged = (why: string, cause?: unknown): DbError => this.damaged(name, why, cause, compression);
    if (written && (body.length !== written.bytes || (await sha256(body)) !== written.sha256))
      throw damaged('its checksum is wrong');
    if (body.length === 0) throw damaged('it is empty');
    try {
      return await compression.unpack(await this.open(name, body));
    } catch (err) {
      throw damaged(errorMessage(err), err);
    }
  }

  /** Whether a base backup that was listed is that of an ancestor (inherited.ts). */
  isInherited(_id: string): boolean {
    return false;
  }

  async readJson<T>(name: string): Promise<T> {
    return JSON.parse((await this.read(name)).toString('utf8')) as T;
  }

  /** Lists the objects that have one of this volume's suffixes, a page at a time, and each name once. */
  async *list(prefix: string, after?: string): AsyncGenerator<StoredObject[], void> {
    // With zstd, a name sorts right after the same with gzip. So the last object of a page may have to wait for the next.
    let waiting: StoredObject[] = [];
    for await (const page of this.objects.list(prefix, after && after + this.ending(ZSTD))) {
      const found = new Map(waiting.map((object) => [object.name, object]));
      for (const object of page) {
        const compression = [GZIP, ZSTD].find((one) => object.name.endsWith(this.ending(one)));
        if (!compression) continue;
        const name = object.name.slice(0, -this.ending(compression).length);
        if (!compressionsOf(name).includes(compression)) continue;
        if (compression !== compressionOf(name)) this.gzipped.add(name);
        found.set(name, { ...object, name });
      }
      const objects = [...found.values()];
      waiting = this.gzipped.has(objects.at(-1)?.name ?? '') ? objects.splice(-1) : [];
      yield objects;
    }
    if (waiting.length > 0) yield waiting;
  }

  async names(prefix: string, after?: string): Promise<string[]> {
    const names: string[] = [];
    for await (const page of this.list(prefix, after)) for (const { name } of page) names.push(name);
    return names;
  }

  /** Lists the sizes of objects by their names. */
  async sizes(prefix: string, onArchived?: (name: string) => void): Promise<Map<string, number>> {
    const sizes = new Map<string, number>();
    for await (const page of this.list(prefix))
      for (const { name, bytes, isArchived } of page) {
        sizes.set(name, bytes);
        if (isArchived) onArchived?.(name);
      }
    return sizes;
  }

  /** An earlier release's object must have been listed: in a versioned bucket, deleting on suspicion leaves a marker. */
  async delete(name: string): Promise<void> {
    if (this.gzipped.has(name)) await this.objects.delete(name + this.ending(GZIP));
    this.gzipped.delete(name);
    await this.objects.delete(name + this.ending(compressionOf(name)));
  }

  async has(name: string): Promise<StoredObject | null> {
    for (const compression of compressionsOf(name)) {
      const found = await this.objects.head(name + this.ending(compression));
      if (found) return found;
    }
    return null;
  }

  private ending({ suffix }: Compression): string {
    return this.key === null ? suffix : `${suffix}.sealed`;
  }

  private async get(name: string): Promise<{ body: Buffer; compression: Compression }> {
    for (const compression of compressionsOf(name))
      try {
        const body = await this.objects.get(name + this.ending(compression));
        if (compression !== compressionOf(name)) this.gzipped.add(name);
        return { body, compression };
      } catch (err) {
        if (!isDbError(err, 'BACKUP_NO_OBJECT')) throw err;
      }
    throw this.absent(name);
  }

  /** The name is authenticated with the bytes: no object can stand in for another. */
  private async seal(name: string, bytes: Buffer): Promise<Buffer> {
    if (!this.cipherKey) return bytes;
    const nonce = randomBytes(NONCE_BYTES);
    const sealed = await webcrypto.subtle.encrypt(
      cipher(name, nonce),
      await this.cipherKey,
      new Uint8Array(bytes),
    );
    return Buffer.concat([nonce, Buffer.from(sealed)]);
  }

  private async open(name: string, body: Buffer): Promise<Buffer> {
    if (!this.cipherKey) return body;
    const nonce = body.subarray(0, NONCE_BYTES);
    const sealed = new Uint8Array(body.subarray(NONCE_BYTES));
    try {
      return Buffer.from(await webcrypto.subtle.decrypt(cipher(name, nonce), await this.cipherKey, sealed));
    } catch (cause) {
      throw new Error('it was changed, or sealed with another key', { cause });
    }
  }

  absent(name: string): DbError {
    const endings = compressionsOf(name).map((compression) => this.ending(compression));
    return noObject(this.objects.url, name + endings.join(' or '), { object: name });
  }

  damaged(name: string, why: string, cause?: unknown, compression?: Compression): DbError {
    const ending = this.ending(compression ?? (this.gzipped.has(name) ? GZIP : compressionOf(name)));
    return new DbError('BACKUP_DAMAGED', `${name}${ending} in ${this.objects.url} is damaged: ${why}`, {
      reaction: 'corrupt',
      cause,
      details: { object: name },
      hint: 'If the cluster is still running, move that object out of the backup destination and run "aurora backup start": the new base backup will not need it.',
    });
  }
}

/** The compressions that a stored object may have, the one that counts first. */
function compressionsOf(name: string): Compression[] {
  return [...new Set([compressionOf(name), GZIP])];
}

/**
 * Distinguishes a missing or damaged object from an unreachable store. `details.object` names it, if known.
 */
export function isLoss(err: unknown): err is DbError {
  return isDbError(err, 'BACKUP_NO_OBJECT') || isDbError(err, 'BACKUP_DAMAGED');
}

function cipher(
  name: string,
  nonce: Buffer,
): { name: 'AES-GCM'; iv: Uint8Array; additionalData: Uint8Array } {
  return { name: 'AES-GCM', iv: new Uint8Array(nonce), additionalData: new Uint8Array(Buffer.from(name)) };
}

/** Returns null if the destination has nothing of this volume. Throws BACKUP_FORMAT, BACKUP_DAMAGED. */
export async function readVolumeFacts(store: ObjectStore, volumeId: string): Promise<VolumeFacts | null> {
  let text: string;
  try {
    text = (await below(store, volumeId).get(VOLUME_OBJECT)).toString('utf8');
  } catch (err) {
    if (isDbError(err, 'BACKUP_NO_OBJECT')) return null;
    throw err;
  }
  let facts: VolumeFacts;
  try {
    facts = JSON.parse(text) as VolumeFacts;
  } catch (cause) {
    throw new DbError(
      'BACKUP_DAMAGED',
      `${volumeId}/${VOLUME_OBJECT} in ${store.url} is damaged: it is not JSON`,
      {
        reaction: 'corrupt',
        cause,
        hint: 'If the cluster still runs, "aurora backup start" writes it again.',
      },
    );
  }
  return decodeVolumeFacts(facts, volumeId);
}

/** Writes today's format, so that a change that began before the format was raised cannot lower it again. */
export async function writeVolumeFacts(
  store: ObjectStore,
  volume: Omit<VolumeFacts, 'format'>,
): Promise<VolumeFacts> {
  const facts = { ...volume, format: BACKUP_FORMAT };
  await below(store, facts.volumeId).put(VOLUME_OBJECT, Buffer.from(`${JSON.stringify(facts, null, 2)}\n`));
  return facts;
}

/** A key, and the salt with which its passphrase gives it. */
export interface KnownKey {
  readonly key: Buffer;
  readonly salt: string;
}

/**
 * Writes volume.json unless it exists, and returns it with the key. An existing volume is never changed to
 * suit `encrypt`. `known`: a key that the cluster has, which serves without a passphrase. Throws BACKUP_KEY.
 */
export async function prepareVolume(
  store: ObjectStore,
  volume: Omit<VolumeFacts, 'format' | 'encryption'>,
  { encrypt, passphrase, known }: { encrypt: boolean; passphrase: string | null; known?: KnownKey | null },
): Promise<{ facts: VolumeFacts; key: Buffer | null }> {
  const there = await readVolumeFacts(store, volume.volumeId);
  if (there && encrypt && !there.encryption)
    throw keyError(
      there,
      'are not encrypted',
      'Choose another destination for encrypted backups, or add --no-encrypt.',
    );
  const reused = passphrase ? null : known;
  if (there && reused && isKeyOf(there, reused.key)) return { facts: there, key: reused.key };
  if (there) return { facts: there, key: await volumeKey(there, passphrase) };
  const salt = reused ? Buffer.from(reused.salt, 'hex') : randomBytes(16);
  if (encrypt && !passphrase && !reused)
    throw new DbError('BACKUP_KEY', 'a passphrase is needed to encrypt backups', {
      hint: 'Set AURORA_BACKUP_PASSPHRASE. Encrypted backups cannot be restored without it.',
    });
  const key = encrypt ? (reused?.key ?? (await derive(passphrase!, salt))) : null;
  const encryption = key && { salt: salt.toString('hex'), check: checkOf(key) };
  return {
    facts: await writeVolumeFacts(store, {
      ...volume,
      postgresMajor: majorOf(volume).postgresMajor,
      encryption,
    }),
    key,
  };
}

/** Null for a volume that is not encrypted. Throws BACKUP_KEY. */
export async function volumeKey(facts: VolumeFacts, passphrase: string | null): Promise<Buffer | null> {
  const { encryption } = facts;
  if (!encryption) return null;
  if (passphrase === null)
    throw keyError(
      facts,
      'are encrypted',
      'Set AURORA_BACKUP_PASSPHRASE to the passphrase that they were made with.',
    );
  for (const reading of [passphrase, ...formerReadings(passphrase)]) {
    const key = await derive(reading, Buffer.from(encryption.salt, 'hex'));
    if (isKeyOf(facts, key)) return key;
  }
  throw keyError(facts, 'are encrypted with another passphrase', 'See AURORA_BACKUP_PASSPHRASE.');
}

export function isKeyOf({ encryption }: VolumeFacts, key: Buffer | null): boolean {
  if (!encryption || !key) return !encryption && !key;
  return timingSafeEqual(Buffer.from(checkOf(key)), Buffer.from(encryption.check));
}

function keyError({ volumeId }: VolumeFacts, what: string, hint: string): DbError {
  return new DbError('BACKUP_KEY', `the backups of volume ${volumeId} ${what}`, { hint });
}

function derive(passphrase: string, salt: Buffer): Promise<Buffer> {
  return (promisify(scrypt) as (text: string, salt: Buffer, bytes: number) => Promise<Buffer>)(
    passphrase,
    salt,
    KEY_BYTES,
  );
}

function checkOf(key: Buffer): string {
  return Buffer.from(hkdfSync('sha256', key, Buffer.alloc(0), 'aurora backup check', KEY_BYTES)).toString(
    'hex',
  );
}
