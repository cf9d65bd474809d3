/**
 * The API's keys on several hosts. The document that the storage nodes keep lists the hashes of the active ones, and
 * api.db is this host's copy. A key that was in the document and no longer is has been revoked.
 */
import type Database from 'better-sqlite3';
import {
  amendDocument,
  listIn,
  readDocument,
  withDocumentAlone,
} from '../../cluster/connections/document.js';
import type { MembersDocument } from '../../engine/register/index.js';

interface SharedKey {
  /** SHA-256, in hex. */
  readonly hash: string;
  readonly name: string;
  readonly isRestricted: 0 | 1;
  readonly createdAt: string;
  readonly expiresAt: string | null;
}

interface OwnKey extends SharedKey {
  readonly isRevoked: 0 | 1;
  /** It has been in the document. */
  readonly isTold: 0 | 1;
}

const NAME_LENGTH_MAX = 63;

/** The name that a key gets when another host has given its own to another key. */
export function secondName(name: string, hash: string): string {
  const suffix = `@${hash.slice(0, 8)}`;
  return name.slice(0, NAME_LENGTH_MAX - suffix.length) + suffix;
}

const keysIn = (document: MembersDocument | null): readonly SharedKey[] =>
  listIn(document, 'apiKeys', 'hash');

/**
 * Takes over the changes of other hosts, and announces this one's. It does nothing without a network, or if this host
 * agrees with a document that was just `seen`. Throws DOCUMENT_*.
 */
export async function syncKeys(
  home: string,
  db: Database.Database,
  seen?: MembersDocument | null,
): Promise<void> {
  if (seen !== undefined && isCurrent(ownKeys(db), keysIn(seen))) return;
  // Without the lock, a document that was read before a key's creation would revoke it.
  await withDocumentAlone(home, async (access) => {
    const { isOnNodes, document } = await readDocument(access);
    if (!isOnNodes) return;
    takeOver(db, keysIn(document));
    const own = ownKeys(db);
    if (isCurrent(own, keysIn(document))) return;
    const changed = await amendDocument(access, (now) => ({ apiKeys: merged(own, keysIn(now)) }));
    if (changed.isOnNodes) takeOver(db, keysIn(changed.document));
  });
}

function isCurrent(own: readonly OwnKey[], listed: readonly SharedKey[]): boolean {
  const hashes = (keys: readonly SharedKey[]): string =>
    String(keys.flatMap((key) => (hasExpired(key) ? [] : key.hash)).sort());
  const active = own.filter((key) => !key.isRevoked && !hasExpired(key));
  return active.every(({ isTold }) => isTold) && hashes(active) === hashes(listed);
}

/** The list with this host's new keys, and without those that it has revoked. */
function merged(own: readonly OwnKey[], listed: readonly SharedKey[]): SharedKey[] {
  const untold = own
    .filter((key) => !key.isTold && !listed.some(({ hash }) => hash === key.hash))
    .map(({ isTold: _, isRevoked: __, ...key }) => key);
  return [...listed, ...untold].filter(
    (key) => !hasExpired(key) && !own.some(({ hash, isRevoked }) => isRevoked && hash === key.hash),
  );
}

function takeOver(db: Database.Database, listed: readonly SharedKey[]): void {
  const unhex = (hash: string): Buffer => Buffer.from(hash, 'hex');
  db.transaction(() => {
    const before = ownKeys(db);
    for (const key of before)
      if (key.isTold && !key.isRevoked && !hasExpired(key) && !listed.some(({ hash }) => hash === key.hash))
        db.prepare('update api_key set revoked_at = ? where hash = ?').run(
          new Date().toISOString(),
          unhex(key.hash),
        );
    for (const key of listed) {
      const known = before.find(({ hash }) => hash === key.hash);
      if (known?.isTold) continue;
      const isTaken = db.prepare('select 1 from api_key where name = ? and revoked_at is null').get(key.name);
      if (!known)
        db.prepare(
          'insert into api_key (name, hash, is_restricted, created_at, expires_at) values (?, ?, ?, ?, ?)',
        ).run(
          isTaken ? secondName(key.name, key.hash) : key.name,
          unhex(key.hash),
          key.isRestricted,
          key.createdAt,
          key.expiresAt,
        );
      db.prepare('insert into told_key values (?)').run(unhex(key.hash));
    }
  }).immediate();
}

function ownKeys(db: Database.Database): OwnKey[] {
  const sql = `select lower(hex(hash)) as hash, name, is_restricted as isRestricted, created_at as createdAt,
    expires_at as expiresAt, revoked_at is not null as isRevoked, hash in told_key as isTold from api_key order by id`;
  return db.prepare<[], OwnKey>(sql).all();
}

function hasExpired({ expiresAt }: SharedKey): boolean {
  return expiresAt !== null && Date.parse(expiresAt) <= Date.now();
}
