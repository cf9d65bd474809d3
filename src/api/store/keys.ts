/**
 * API keys. Only their SHA-256 is stored: a key is 256 random bits, so a slow hash would add nothing. Each
 * request looks its key up, so a revocation holds at once.
 */
import { createHash, randomBytes, timingSafeEqual } from 'node:crypto';
import type Database from 'better-sqlite3';
import { DbError } from '../../base/errors.js';
import { secondName } from './shared-keys.js';

export interface ApiKey {
  readonly id: number;
  readonly name: string;
  /** It cannot change main or a protected branch, and gets no credentials that reach them. */
  readonly isRestricted: boolean;
  readonly state: 'active' | 'expired' | 'revoked';
  readonly createdAt: string;
  /** Null: never. */
  readonly expiresAt: string | null;
  /** Exact to a minute; null: never. */
  readonly lastUsedAt: string | null;
}

export interface NewApiKey extends ApiKey {
  /** The key itself, which cannot be shown again. */
  readonly key: string;
}

interface Row {
  id: number;
  name: string;
  is_restricted: number;
  created_at: string;
  expires_at: string | null;
  revoked_at: string | null;
  last_used_at: string | null;
}

const NAME = /^\w[\w.@/-]{0,62}$/;
/** Lets scanners for leaked secrets recognize a key. */
const PREFIX = 'aurora_key_';
const USE_RECORDED_EVERY_MS = 60_000;

/** The record of a key from the server's settings. Stored keys are numbered from 1. */
export const GIVEN: ApiKey = {
  id: 0,
  name: '(settings)',
  isRestricted: false,
  state: 'active',
  createdAt: new Date(0).toISOString(),
  expiresAt: null,
  lastUsedAt: null,
};

export class ApiKeys {
  /** `given`: a key from the server's settings. It may be a weak password, so its hash is not stored. */
  constructor(
    private readonly db: Database.Database,
    private readonly given?: string,
  ) {}

  /** Throws USAGE_API_KEY_NAME, API_KEY_EXISTS. */
  create(name: string, options: { isRestricted?: boolean; expiresAt?: Date | null } = {}): NewApiKey {
    if (!NAME.test(name))
      throw new DbError('USAGE_API_KEY_NAME', `invalid key name "${name}"`, {
        hint: 'Use 1 to 63 letters, digits, "_", ".", "@", "/" or "-"; a letter, digit or "_" first.',
      });
    const { isRestricted = false, expiresAt } = options;
    const key = PREFIX + randomBytes(32).toString('hex');
    const row = this.db
      .prepare<unknown[], Row>(
        `insert into api_key (name, hash, is_restricted, created_at, expires_at) values (?, ?, ?, ?, ?)
         on conflict do nothing returning *`,
      )
      .get(name, hashOf(key), Number(isRestricted), now(), expiresAt?.toISOString() ?? null);
    if (row) return { ...keyOf(row), key };
    throw new DbError('API_KEY_EXISTS', `API key "${name}" already exists`, {
      reaction: 'usage',
      hint: `Choose another name, or revoke it first: aurora api key revoke ${name}`,
    });
  }

  /** The oldest first, with those that were revoked. */
  list(): ApiKey[] {
    return this.db.prepare<[], Row>('select * from api_key order by id').all().map(keyOf);
  }

  /** Also revokes the keys that had this name on other hosts. Can be repeated. Throws API_KEY_UNKNOWN. */
  revoke(name: string): void {
    const named = this.db
      .prepare<[], { id: number; name: string; hash: Buffer }>('select id, name, hash from api_key')
      .all()
      .filter((key) => [name, secondName(name, key.hash.toString('hex'))].includes(key.name));
    this.db
      .prepare(
        'update api_key set revoked_at = coalesce(revoked_at, ?) where id in (select value from json_each(?))',
      )
      .run(now(), JSON.stringify(named.map(({ id }) => id)));
    if (named.length === 0)
      throw new DbError('API_KEY_UNKNOWN', `there is no API key "${name}"`, {
        reaction: 'usage',
        hint: 'List them with: aurora api key list',
      });
  }

  /** Finds the record of a key, whatever its state. */
  find(key: string): ApiKey | undefined {
    if (this.given !== undefined && timingSafeEqual(hashOf(key), hashOf(this.given))) return GIVEN;
    const row = this.db.prepare<[Buffer], Row>('select * from api_key where hash = ?').get(hashOf(key));
    return row && keyOf(row);
  }

  recordUse({ id, lastUsedAt }: ApiKey): void {
    if (id === GIVEN.id) return;
    if (lastUsedAt === null || Date.now() - Date.parse(lastUsedAt) >= USE_RECORDED_EVERY_MS)
      this.db.prepare('update api_key set last_used_at = ? where id = ?').run(now(), id);
  }
}

const now = (): string => new Date().toISOString();
const hashOf = (key: string): Buffer => createHash('sha256').update(key).digest();

function keyOf(row: Row): ApiKey {
  const hasExpired = row.expires_at !== null && Date.parse(row.expires_at) <= Date.now();
  return {
    id: row.id,
    name: row.name,
    isRestricted: row.is_restricted === 1,
    state: row.revoked_at !== null ? 'revoked' : hasExpired ? 'expired' : 'active',
    createdAt: row.created_at,
    expiresAt: row.expires_at,
    lastUsedAt: row.last_used_at,
  };
}
