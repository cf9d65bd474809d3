/** The file identity.db in a volume's directory: the ids of node and volume, and the node's promises. */
import { statSync } from 'node:fs';
import path from 'node:path';
import type Database from 'better-sqlite3';
import { DbError, errorMessage } from '../base/errors.js';
import { openSqlite } from '../base/sqlite.js';
import { INVALID_LSN, lsn, type Lsn } from '../engine/lsn.js';
import type { Placement } from '../engine/placement/placement.js';
import type { IdentityRecord } from '../engine/quorum/index.js';
import type { HistoryWindow, RestoringPeer } from '../net/node-status.js';
import { assertReadable } from '../migrations/formats.js';
import { IDENTITY_FORMAT, migrateIdentity } from '../migrations/identity-db.js';
import type { BranchRow } from './branch-row.js';
import type { RegisterMemory, RegisterRecord } from '../engine/register/index.js';

export const IDENTITY_FILE = 'identity.db';

const BRANCH_KEY = 'branch ';
const IS_BRANCH = `key > '${BRANCH_KEY}' AND key < 'branch!'`;

/** Values that never change after the node was made. */
export interface NodeBirth {
  nodeId: string;
  volumeId: string;
  /** First LSN of the WAL and LSN of the imported pages. */
  importLsn: Lsn;
}

/** One value in the node's database. */
export interface Memory<T, Absent = null> {
  load(): T | Absent;
  /** Durable on return. */
  save(value: T): void;
}

export interface LastScrub {
  /** When it ended, or when the wait for the first one began; in milliseconds since 1970. */
  readonly atMs: number;
  /** The applied LSN when the last complete comparison with the peers began; 0: there was none. */
  readonly comparedLsn: Lsn;
}

/** History before `lsn` was trimmed for lack of disk space. */
export interface Shortened {
  readonly lsn: Lsn;
  /** In milliseconds since 1970. */
  readonly atMs: number;
}

/** The stored list of branches; see branch-row.ts. */
export interface BranchMemory {
  load(): BranchRow[];
  /** Durable on return. */
  save(row: BranchRow): void;
  /** Durable on return. */
  remove(volumeId: string): void;
  /** Whether this node may have had copies of branches that it has forgotten. */
  isForgetful(): boolean;
  /** Records that the peers have reported all branches. Durable on return. */
  remembered(): void;
}

/**
 * The state that a node must not forget: its id, and its promises to writers. SQLite with synchronous=FULL:
 * each write is on disk when the call returns. It is stored apart from WAL and pages, so that the loss of any
 * of the three shows in the others.
 */
export class Identity {
  private readonly get: Database.Statement<[string], { value: string }>;
  private readonly put: Database.Statement<[string, string]>;

  private constructor(
    private readonly db: Database.Database,
    readonly birth: NodeBirth,
    /** Counts opens: 1 at the first start. */
    readonly generation: number,
  ) {
    this.get = db.prepare('SELECT value FROM identity WHERE key = ?');
    this.put = db.prepare(
      'INSERT INTO identity VALUES (?, ?) ON CONFLICT (key) DO UPDATE SET value = excluded.value',
    );
  }

  /**
   * Creates the identity of a new node, or (amnesia) a new one for a node that lost its own. Throws
   * NODE_EXISTS if there is one. Durable on return, unless the caller syncs the file itself so as not to
   * block.
   */
  static create(
    dir: string,
    { placement, ...birth }: NodeBirth & { placement?: Placement | undefined },
    amnesia: boolean,
    isSynced = true,
  ): void {
    const file = path.join(dir, IDENTITY_FILE);
    if (isCreated(file))
      throw new DbError('NODE_EXISTS', `${dir} already holds a storage node`, { reaction: 'usage' });
    const db = openDatabase(file);
    if (!isSynced) db.pragma('synchronous = OFF');
    try {
      db.transaction(() => {
        db.exec('CREATE TABLE identity (key TEXT PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID');
        const put = db.prepare('INSERT INTO identity VALUES (?, ?)');
        const record: IdentityRecord = {
          promisedEpoch: 0,
          promisedTo: '',
          amnesia,
          floor: { epoch: amnesia ? -1 : 0, scl: amnesia ? lsn(0) : birth.importLsn },
        };
        for (const [key, value] of Object.entries({
          formatVersion: IDENTITY_FORMAT,
          birth,
          generation: 0,
          record,
          commitLsn: amnesia ? 0 : birth.importLsn,
          ...(amnesia && { branchesForgotten: true }),
          ...(placement && { placement }),
        }))
          put.run(key, JSON.stringify(value));
      })();
    } finally {
      db.close();
    }
  }

  /**
   * Opens the identity, migrates it and counts the start; returns null if there is none. Throws NODE_IDENTITY when it is
   * damaged, NODE_WRONG_IDENTITY when it is another node's, NODE_FORMAT for a later release's.
   */
  static open(dir: string, expected: { nodeId: string; volumeId: string }): Identity | null {
    const file = path.join(dir, IDENTITY_FILE);
    if (!isCreated(file)) return null;
    let db: Database.Database;
    let birth: NodeBirth;
    let generation: number;
    let format: number;
    try {
      db = openDatabase(file);
      const read = <T>(key: string): T => {
        const row = db
          .prepare<[string], { value: string }>('SELECT value FROM identity WHERE key = ?')
          .get(key);
        if (!row) throw new DbError('NODE_IDENTITY', `no ${key} in ${file}`);
        return JSON.parse(row.value) as T;
      };
      format = read<number>('formatVersion');
      birth = read<NodeBirth>('birth');
      generation = read<number>('generation') + 1;
    } catch (cause) {
      throw new DbError('NODE_IDENTITY', `${file} is damaged: ${errorMessage(cause)}`, {
        reaction: 'corrupt',
        cause,
        hint: 'Move the file away: the node then starts as a learner until it is rebuilt.',
      });
    }
    const identity = new Identity(db, birth, generation);
    try {
      assertReadable('NODE_FORMAT', file, format, IDENTITY_FORMAT);
      if (birth.nodeId !== expected.nodeId || birth.volumeId !== expected.volumeId)
        throw new DbError(
          'NODE_WRONG_IDENTITY',
          `${dir} belongs to node ${birth.nodeId} of volume ${birth.volumeId}, not to node ${expected.nodeId} of volume ${expected.volumeId}`,
          { reaction: 'usage' },
        );
      db.transaction(() => {
        migrateIdentity(db, format);
        // Rewrite every page once. This reserves journal space for any later change, and makes sure that
        // nothing is wrongly assumed durable after a sync that failed before this start. SQLite skips a page
        // whose value is unchanged, so append a space, which JSON allows, and remove it again.
        db.exec("UPDATE identity SET value = value || ' '");
        db.exec('UPDATE identity SET value = rtrim(value)');
        identity.write('generation', generation);
        if (generation === 1) identity.scrub.save({ atMs: Date.now(), comparedLsn: INVALID_LSN });
      })();
    } catch (err) {
      db.close();
      throw err;
    }
    return identity;
  }

  /** Returns the members that a node knows, without opening its identity; undefined if it has none that can be read. */
  static membershipIn(dir: string): IdentityRecord['membership'] {
    return Identity.peek<Partial<IdentityRecord>>(dir, 'record')?.membership;
  }

  /** The same for the text of the members' document that it has accepted last. */
  static documentIn(dir: string): string | undefined {
    return Identity.peek<RegisterRecord>(dir, 'document')?.accepted?.value.text;
  }

  private static peek<T>(dir: string, key: string): T | null {
    const file = path.join(dir, IDENTITY_FILE);
    if (!isCreated(file)) return null;
    let db: Database.Database | undefined;
    try {
      db = openDatabase(file);
      const value = db.prepare<[string], string>('SELECT value FROM identity WHERE key = ?').pluck().get(key);
      return JSON.parse(value ?? 'null') as T | null;
    } catch {
      return null; // the node reports the damage when it starts
    } finally {
      db?.close();
    }
  }

  record(): IdentityRecord {
    return this.read<IdentityRecord>('record');
  }

  /**
   * Durable on return. `commitLsn`: a lower bound, which the next start then need not ask for. `sharedLsn`:
   * all other voters are known to have had the WAL up to there.
   */
  save(record: IdentityRecord, commitLsn: Lsn, sharedLsn: Lsn = INVALID_LSN): void {
    this.db.transaction(() => {
      this.write('record', record);
      this.write('commitLsn', commitLsn);
      if (sharedLsn > this.sharedLsn) this.write('sharedLsn', sharedLsn);
    })();
  }

  /** INVALID_LSN when nothing is known of the others. */
  get sharedLsn(): Lsn {
    return this.get.get('sharedLsn') ? lsn(this.read<number>('sharedLsn')) : INVALID_LSN;
  }

  get commitLsn(): Lsn {
    return lsn(this.read<number>('commitLsn'));
  }

  /**
   * True if the pages were discarded as damaged while WAL and promises are intact. Their absence is then no
   * sign of amnesia.
   */
  get arePagesDiscarded(): boolean {
    return this.get.get('pagesGivenUp') !== undefined;
  }

  /** Durable on return. */
  recordPagesDiscarded(areDiscarded: boolean): void {
    if (areDiscarded) this.write('pagesGivenUp', true);
    else this.remove('pagesGivenUp');
  }

  /** Whether the WAL has been given a directory of its own; see wal-directory.ts. */
  get hasWalDirectory(): boolean {
    return this.get.get('walDirectory') !== undefined;
  }

  /** Durable on return. */
  markWalDirectory(): void {
    if (!this.hasWalDirectory) this.write('walDirectory', true);
  }

  /** This node's part in the members' document. */
  get document(): RegisterMemory {
    return this.memory('document', null);
  }

  /**
   * The branches are in this file, so that a node that still knows its promises knows all of its branches
   * too.
   */
  get branches(): BranchMemory {
    return {
      load: () =>
        this.db
          .prepare<[], { value: string }>(`SELECT value FROM identity WHERE ${IS_BRANCH}`)
          .all()
          .map(({ value }) => JSON.parse(value) as BranchRow),
      save: (row) => this.write(`${BRANCH_KEY}${row.volumeId}`, row),
      remove: (volumeId) => this.remove(`${BRANCH_KEY}${volumeId}`),
      isForgetful: () => this.get.get('branchesForgotten') !== undefined,
      remembered: () => this.remove('branchesForgotten'),
    };
  }

  /** The history window that a command has set for all nodes; with version 0, the one that the peers began with. */
  get window(): Memory<HistoryWindow> {
    return this.memory('historyWindow', null);
  }

  get shortened(): Memory<Shortened> {
    return this.memory('shortened', null);
  }

  /** It is kept in the home volume only. */
  get restoringPeers(): Memory<readonly RestoringPeer[], never> {
    return this.memory<readonly RestoringPeer[], never>('restoringPeers', []);
  }

  /** The last scrub of this volume's pages. */
  get scrub(): Memory<LastScrub, never> {
    return {
      load: () => this.read<LastScrub>('scrub'),
      save: (last) => this.write('scrub', last),
    };
  }

  /** The newest placement that this node knows. It is kept in the home volume only. */
  get placement(): Memory<Placement> {
    return this.memory('placement', null);
  }

  close(): void {
    this.db.close();
  }

  private memory<T, Absent>(key: string, absent: NoInfer<T> | Absent): Memory<T, Absent> {
    return {
      load: () => (this.get.get(key) ? this.read<T>(key) : absent),
      save: (value) => this.write(key, value),
    };
  }

  private read<T>(key: string): T {
    const row = this.get.get(key);
    if (!row) throw new DbError('NODE_IDENTITY', `${IDENTITY_FILE}: no ${key}`, { reaction: 'corrupt' });
    return JSON.parse(row.value) as T;
  }

  private remove(key: string): void {
    this.db.prepare('DELETE FROM identity WHERE key = ?').run(key);
  }

  private write(key: string, value: unknown): void {
    this.put.run(key, JSON.stringify(value));
  }
}

/** A creation that has failed leaves an empty file. */
function isCreated(file: string): boolean {
  return (statSync(file, { throwIfNoEntry: false })?.size ?? 0) > 0;
}

function openDatabase(file: string): Database.Database {
  const db = openSqlite(file);
  // The journal keeps its space between writes, so that promises can be saved even on a full disk.
  db.pragma('journal_mode = PERSIST');
  db.pragma('synchronous = FULL');
  return db;
}
