/**
 * Opens the store that a URL names: `s3://bucket/prefix` or `file:///path`. A new kind of store is added
 * here.
 */
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { DbError } from '../../base/errors.js';
import { S3Store, type RetryPolicy } from './s3/s3.js';
import { s3Access, type Environment, type S3Access } from './s3/credentials.js';
import { DirectoryStore, NOT_IN_URL } from './directory.js';
import type { ObjectStore } from './object-store.js';

/** Everything needed to reach a backup destination from any host, including credentials. */
export interface StorePlace {
  readonly url: string;
  /** Null for a directory. */
  readonly access: S3Access | null;
}

/** Apart from the stores, so that one that is logged shows no credentials. */
const places = new WeakMap<ObjectStore, StorePlace>();

interface Parsed {
  readonly bucket: string | null;
  readonly path: string;
}

/** Throws USAGE_BACKUP_URL. */
function parse(url: string): Parsed {
  const wrong = (why: string): DbError =>
    new DbError('USAGE_BACKUP_URL', `invalid backup URL "${url}": ${why}`, {
      hint: 'Write s3://BUCKET/PREFIX or file:///ABSOLUTE/PATH.',
    });
  const [, bucket, prefix = ''] = /^s3:\/\/([^/]*)(?:\/(.*))?$/s.exec(url) ?? [];
  if (bucket !== undefined) {
    if (!/^[a-z0-9][\w.-]{1,62}$/i.test(bucket))
      throw wrong('a bucket has 3 to 63 letters, digits, "." and "-"');
    const parts = prefix.split('/').filter((part) => part !== '');
    if (parts.some((part) => !/^[\w.=+@ -]+$/.test(part) || /^\.+$/.test(part)))
      throw wrong('its prefix contains characters other than letters, digits and "_.=+@ -"');
    return { bucket, path: parts.join('/') };
  }
  if (!url.startsWith('file:///')) throw wrong('it must begin with s3:// or file:///');
  let directory: string;
  try {
    directory = fileURLToPath(url);
  } catch {
    throw wrong('it is not a valid path');
  }
  if (directory === '/') throw wrong('the root directory cannot be used for backups');
  return { bucket: null, path: path.resolve(directory) };
}

/**
 * Builds a destination with the current credentials of `env`. Throws USAGE_BACKUP_URL, BACKUP_NO_CREDENTIALS.
 */
export function storePlace(url: string, env: NodeJS.ProcessEnv = process.env): StorePlace {
  if (parse(url).bucket !== null) return { url, access: s3Access(env) };
  // Not in parse(): a stored URL must keep leading to the directory that has its backups.
  if (url.search(NOT_IN_URL) >= 0)
    throw new DbError(
      'USAGE_BACKUP_URL',
      `invalid backup URL "${url}": it has a character that does not count as part of the path`,
      { hint: `Write it as: ${url.replace(NOT_IN_URL, encodeURIComponent)}` },
    );
  return { url, access: null };
}

/**
 * Opens a store. `env` names the source of temporary credentials; `signal` aborts requests and retries; a
 * directory refuses writes while it lacks the object `marker`. Throws USAGE_BACKUP_URL.
 */
export function openStore(
  { url, access }: StorePlace,
  options: {
    signal?: AbortSignal;
    retries?: RetryPolicy;
    timeoutMs?: number;
    env?: Environment;
    marker?: string;
  } = {},
): ObjectStore {
  const { bucket, path: at } = parse(url);
  if (bucket !== null && access === null)
    throw new DbError('BACKUP_NO_CREDENTIALS', `no credentials for ${url}`);
  const store =
    bucket === null
      ? new DirectoryStore(at, options.marker)
      : new S3Store({ bucket, prefix: at, access: access!, ...options });
  places.set(store, { url, access });
  return store;
}

/** What another process needs to open a store that openStore() has returned. */
export function placeOf(store: ObjectStore): StorePlace {
  const place = places.get(store);
  if (!place) throw new RangeError(`${store.url} was not opened from a URL`);
  return place;
}
