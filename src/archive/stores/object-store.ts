/**
 * The interface of a backup store: named objects that are written atomically. To add a kind of store,
 * implement it and add it to open.ts.
 */
import { webcrypto } from 'node:crypto';
import { DbError } from '../../base/errors.js';

export interface StoredObject {
  /** Relative to the destination. */
  readonly name: string;
  readonly bytes: number;
  readonly modified: Date;
  /** Only in listings: its storage class can be read only while a temporary copy exists. */
  readonly isArchived?: boolean;
}

export interface PutOptions {
  readonly ifAbsent?: boolean;
  readonly checksum?: string;
}

/**
 * The objects of one destination: a prefix in a bucket, or a directory. Names consist of letters, digits and
 * `._=-`, in parts separated by `/`. Every method retries for a while if the store is unreachable or busy,
 * and then throws BACKUP_STORE_AWAY (retry). BACKUP_STORE_DENIED, BACKUP_STORE_FULL and BACKUP_STORE_REFUSED
 * are thrown immediately.
 */
export interface ObjectStore {
  /** For messages: `s3://bucket/prefix`, `file:///path`. */
  readonly url: string;
  /**
   * Stores an object, atomically and durably. With `ifAbsent` an existing object stays and the result is
   * false; a store without conditional writes replaces it. `checksum`: sha256() of the bytes, if the caller has it.
   */
  put(name: string, bytes: Buffer, options?: PutOptions): Promise<boolean>;
  /** Throws BACKUP_NO_OBJECT. */
  get(name: string): Promise<Buffer>;
  /** Null when the object does not exist. */
  head(name: string): Promise<StoredObject | null>;
  /** Lists the objects that begin with `prefix` and sort after `after`, by name, in pages. */
  list(prefix: string, after?: string): AsyncGenerator<StoredObject[], void>;
  /** Deleting a missing object is not an error. */
  delete(name: string): Promise<void>;
  /** The time by the store's clock, which needs no free space. `name`: an object that the caller has written. */
  now?(name: string): Promise<Date>;
}

export function noObject(url: string, name: string, details: Record<string, unknown> = {}): DbError {
  return new DbError('BACKUP_NO_OBJECT', `there is no ${name} in ${url}`, { reaction: 'corrupt', details });
}

const PART = /^[\w.=-]+$/;

export function isName(name: string): boolean {
  return name.split('/').every((part) => PART.test(part) && !/^\.+$/.test(part));
}

/** Throws BACKUP_BAD_NAME (bug): we make all names, and none may point outside the destination. */
export function assertName(name: string): void {
  if (!isName(name))
    throw new DbError('BACKUP_BAD_NAME', `invalid object name "${name}"`, { reaction: 'bug' });
}

/** Collects a whole listing. Only for listings that are known to be short. */
export async function listAll(store: ObjectStore, prefix: string, after?: string): Promise<StoredObject[]> {
  const all: StoredObject[] = [];
  for await (const page of store.list(prefix, after)) all.push(...page);
  return all;
}

/** The part of a store below `directory`, as a store of its own. */
export function below(store: ObjectStore, directory: string): ObjectStore {
  const prefix = `${directory}/`;
  const own = (object: StoredObject): StoredObject => ({ ...object, name: object.name.slice(prefix.length) });
  return {
    url: `${store.url.replace(/\/$/, '')}/${directory}`,
    put: (name, bytes, options) => store.put(prefix + name, bytes, options),
    get: (name) => store.get(prefix + name),
    head: async (name) => {
      const found = await store.head(prefix + name);
      return found && own(found);
    },
    async *list(start, after) {
      for await (const page of store.list(prefix + start, after === undefined ? undefined : prefix + after))
        yield page.map(own);
    },
    delete: (name) => store.delete(prefix + name),
  };
}

/** Hashes in another thread, because 16 MB take tens of milliseconds. */
export async function sha256(bytes: Buffer): Promise<string> {
  return Buffer.from(await webcrypto.subtle.digest('SHA-256', bytes as Uint8Array<ArrayBuffer>)).toString(
    'hex',
  );
}
