/**
 * A money-transfer load that knows what was acknowledged. Each transfer moves money between two accounts and
 * appends a row with a unique id to a journal, in one transaction. After a crash: every acknowledged id must
 * be there; an id whose COMMIT was not answered may be there or not, but then wholly: the balances must equal
 * the journal's effect, and their sum is constant.
 */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type pg from 'pg';
import { accountsSchema, auditBalances, auditTransfers, randomTransfer } from './books.js';
import { THOROUGH } from './thorough.js';

const ACCOUNTS = 200;

/**
 * The longest pause of a client after a transfer. Without it, a load of two clients takes a whole processor
 * from the daemons under test, and proves no more: some transfer is always under way.
 */
const REST_MS = THOROUGH ? 0 : 30;

/**
 * The longest pause in a load that runs for many seconds beside work of the storage nodes, and is not
 * interrupted.
 */
export const LONG_IDLE_MS = THOROUGH ? 0 : 150;

export interface BankResult {
  acknowledged: Set<number>;
  /** Sent, but the answer never came. */
  unknown: Set<number>;
  errors: string[];
}

export async function createBank(client: pg.Client): Promise<void> {
  await client.query(`
    ${accountsSchema(ACCOUNTS)};
    create table journal (id bigint primary key, src int not null references account, dst int not null references account, amount bigint not null);
    create index on journal (src);
  `);
}

/** Runs transfers on each client until `stop` is aborted or its connection breaks. Ids start at `firstId`. */
export async function runBank(
  clients: readonly pg.Client[],
  firstId: number,
  stop: AbortSignal,
  idleMs = REST_MS,
): Promise<BankResult> {
  const result: BankResult = { acknowledged: new Set(), unknown: new Set(), errors: [] };
  let next = firstId;
  const worker = async (client: pg.Client, n: number): Promise<void> => {
    let seed = (firstId * 31 + n * 7919) >>> 0;
    const random = (below: number): number => {
      seed = (Math.imul(seed, 1664525) + 1013904223) >>> 0;
      return Math.floor((seed / 2 ** 32) * below);
    };
    while (!stop.aborted) {
      const id = next++;
      const { src, dst, amount, updates } = randomTransfer(ACCOUNTS, random);
      try {
        await client.query(
          `begin; ${updates}; insert into journal values (${id}, ${src}, ${dst}, ${amount}); commit`,
        );
        result.acknowledged.add(id);
      } catch (err) {
        result.unknown.add(id);
        result.errors.push((err as Error).message);
        return; // the connection is gone, or the server said no: either way this session is over
      }
      if (idleMs > 0) await sleep(random(idleMs));
    }
  };
  await Promise.all(clients.map(worker));
  return result;
}

/**
 * Throws unless the books are exact and every acknowledged
 * transfer is in them. Returns how many transfers there are.
 */
export async function auditBank(
  client: pg.Client,
  acknowledged: ReadonlySet<number>,
  unknown: ReadonlySet<number>,
): Promise<number> {
  await auditBalances(client, ACCOUNTS, 'journal');
  const { rows } = await client.query('select id::text from journal');
  const present = new Set(rows.map((row) => Number(row.id)));
  auditTransfers(present, { acknowledged, unknown });
  return present.size;
}

/**
 * Checks one snapshot after the other until `stop`: sums are constant, the number of transfers never falls, and
 * each transfer's account exists.
 */
export async function readAlong(client: pg.Client, stop: AbortSignal): Promise<number> {
  let before = 0;
  let snapshots = 0;
  while (!stop.aborted) {
    const { rows } = await client.query(
      `select (select sum(balance)::int from account) as total, (select count(*)::int from journal) as n,
              (select count(*)::int from journal j left join account a on a.id = j.src where a.id is null) as orphans`,
    );
    assert.equal(rows[0].total, 200_000, 'money appeared or vanished in a snapshot of the replica');
    assert.equal(rows[0].orphans, 0, 'a foreign key did not hold in a snapshot of the replica');
    assert.ok(rows[0].n >= before, `the replica went back: ${rows[0].n} transfers after ${before}`);
    before = rows[0].n as number;
    snapshots++;
    if (REST_MS > 0) await sleep(REST_MS);
  }
  return snapshots;
}
