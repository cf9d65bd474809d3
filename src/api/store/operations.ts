/**
 * The record of the changes that were requested through the API. An operation is stored before it begins, so
 * the next server knows which ones a crash has interrupted.
 */
import { randomUUID } from 'node:crypto';
import type Database from 'better-sqlite3';

/** Neon's names: its clients have a list of them. */
export type Action =
  | 'create_branch'
  | 'create_timeline'
  | 'delete_timeline'
  | 'start_compute'
  | 'suspend_compute'
  | 'apply_config';

export interface OperationRecord {
  /** Rises with each operation. */
  readonly number: number;
  readonly id: string;
  readonly keyId: number;
  readonly action: Action;
  readonly branchName: string;
  /** Null until a new branch exists. */
  readonly branchId: string | null;
  readonly state: 'running' | 'finished' | 'failed' | 'interrupted';
  readonly error: string | null;
  readonly createdAt: string;
  readonly updatedAt: string;
}

export type NewOperation = Pick<OperationRecord, 'keyId' | 'action' | 'branchName' | 'branchId'>;

const KEPT = 10_000;
const COLUMNS = `number, id, key_id as keyId, action, branch_name as branchName, branch_id as branchId, state, error,
  created_at as createdAt, updated_at as updatedAt`;

export class Operations {
  constructor(private readonly db: Database.Database) {}

  /** Returns the operation's id. */
  begin({ keyId, action, branchName, branchId }: NewOperation): string {
    const [id, now] = [randomUUID(), new Date().toISOString()];
    this.db.transaction(() => {
      const { lastInsertRowid } = this.db
        .prepare(`insert into operation values (null, ?, ?, ?, ?, ?, 'running', null, null, ?, ?)`)
        .run(id, keyId, action, branchName, branchId, now, now);
      this.db.prepare('delete from operation where number <= ?').run(Number(lastInsertRowid) - KEPT);
    })();
    return id;
  }

  end(id: string, { error, branchId }: { error?: string; branchId?: string }): OperationRecord {
    const state = error === undefined ? 'finished' : 'failed';
    return this.rows(
      `update operation set state = ?, error = ?, branch_id = coalesce(?, branch_id), updated_at = ?
       where id = ? returning ${COLUMNS}`,
      [state, error ?? null, branchId ?? null, new Date().toISOString(), id],
    )[0]!;
  }

  /** For a server that starts, these are the operations that the previous one did not end. */
  running(): OperationRecord[] {
    return this.rows(`select ${COLUMNS} from operation where state = 'running' order by number`, []);
  }

  interrupt(id: string): void {
    this.db
      .prepare(`update operation set state = 'interrupted', error = ?, updated_at = ? where id = ?`)
      .run('the API server stopped during this operation; repeat the request', new Date().toISOString(), id);
  }

  find(id: string): OperationRecord | undefined {
    return this.rows(`select ${COLUMNS} from operation where id = ?`, [id])[0];
  }

  latestOf(branchName: string): OperationRecord | undefined {
    return this.rows(`select ${COLUMNS} from operation where branch_name = ? order by number desc limit 1`, [
      branchName,
    ])[0];
  }

  /** The newest first. `keyId`: null for those of all keys. */
  list({ before, limit, keyId }: { before: number; limit: number; keyId: number | null }): OperationRecord[] {
    return this.rows(
      `select ${COLUMNS} from operation where number < ? and key_id = coalesce(?, key_id)
       order by number desc limit ?`,
      [before, keyId, limit],
    );
  }

  private rows(sql: string, values: unknown[]): OperationRecord[] {
    return this.db.prepare<unknown[], OperationRecord>(sql).all(...values);
  }
}
