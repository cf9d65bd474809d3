/** TPC-C's input has the distributions that its specification demands, and conflicts are repeated. */
import assert from 'node:assert/strict';
import type pg from 'pg';
import { seeded } from '../../lab/workloads/random.js';
import { chooseConstants, lastName, nuRand } from '../../lab/workloads/tpcc/rules.js';
import { execute } from '../../lab/workloads/tpcc/run.js';
import { Terminal, type Request } from '../../lab/workloads/tpcc/terminal.js';
import { sum } from './loads.js';

function requests(count: number, warehouses: number, client: number, clients: number): Request[] {
  const database = { warehouses, reduced: false, constants: chooseConstants(seeded(0, 'fill')).run };
  const terminal = new Terminal(database, client, clients, seeded(1, 'client'));
  return Array.from({ length: count }, () => terminal.next());
}

function assertShare<T>(all: readonly T[], test: (one: T) => boolean, least: number, most: number): void {
  const percent = (100 * all.filter(test).length) / all.length;
  assert.ok(percent >= least && percent <= most, `${percent} % is not from ${least} to ${most}`);
}

describe("TPC-C's rules", () => {
  it('make the last names that clause 4.3.2.3 gives as examples', () => {
    assert.deepEqual([371, 40].map(lastName), ['PRICALLYOUGHT', 'BARPRESBAR']);
  });

  it('keep the constants for last names at a valid distance', () => {
    for (let seed = 0; seed < 1000; seed++) {
      const { fillLastName, run } = chooseConstants(seeded(seed, 'fill'));
      const distance = Math.abs(fillLastName - run.lastName);
      assert.ok(distance >= 65 && distance <= 119 && distance !== 96 && distance !== 112);
      assert.ok(run.lastName >= 0 && run.lastName <= 255);
    }
  });

  it('give NURand its skew, moved by the constant', () => {
    const random = seeded(1, 'skew');
    const values = Array.from({ length: 100_000 }, () => nuRand(random, 255, 10, 0, 999));
    assert.ok(values.every((value) => value >= 0 && value <= 999));
    // 255 needs a second number below 256, and each of eight bits set in one of the two: 0.256 * 0.75^8.
    assertShare(values, (value) => value === 265, 2.4, 2.75);
  });

  it('meet the mix of clause 5.2.3 and the limits of clause 5.5.1.5', () => {
    const all = requests(230_000, 4, 6, 40);
    const of = (type: Request['type']): Request[] => all.filter((request) => request.type === type);
    assertShare(all, ({ type }) => type === 'payment', 43, 44);
    for (const type of ['orderStatus', 'delivery', 'stockLevel'])
      assertShare(all, (request) => request.type === type, 4, 4.5);
    assertShare(all, ({ values }) => values[0] === 3, 100, 100);
    assertShare(of('newOrder'), ({ mustRollBack }) => mustRollBack, 0.9, 1.1);
    const suppliers = of('newOrder').flatMap(({ values }) => values[4] as number[]);
    assert.ok(Math.abs(suppliers.length / of('newOrder').length - 10) < 0.1);
    assertShare(suppliers, (w) => w !== 3, 0.95, 1.05);
    assert.deepEqual(new Set(suppliers), new Set([1, 2, 3, 4]));
    assertShare(of('payment'), ({ values }) => values[2] !== 3, 14, 16);
    assertShare(of('payment'), ({ values }) => values[5] !== null, 57, 63);
    assertShare(of('orderStatus'), ({ values }) => values[3] !== null, 57, 63);
    assertShare(of('stockLevel'), ({ values }) => values[1] === 2, 100, 100);
    // The keying and think times allow a warehouse about 12.5 new orders a minute with this mix.
    const perMinute = (10 * of('newOrder').length * 60_000) / sum(all.map(({ waitMs }) => waitMs));
    assert.ok(perMinute > 12.4 && perMinute < 12.7, `${perMinute}`);
  });

  it('use each warehouse, also with fewer clients', () => {
    const homes = (client: number): Set<unknown> =>
      new Set(requests(200, 5, client, 2).map(({ values }) => values[0]));
    assert.deepEqual([homes(0), homes(1)], [new Set([1, 3, 5]), new Set([2, 4])]);
  });

  it('repeat only a conflict, and only so often', async () => {
    const counts = { retries: 0, rollbacks: 0, skippedDeliveries: 0 };
    const run = (...codes: string[]): Promise<void> => {
      async function query(): Promise<object> {
        const code = codes.shift();
        if (code) throw Object.assign(new Error(`error ${code}`), { code });
        return { rows: [{ result: [7, null] }] };
      }
      const request: Request = { type: 'delivery', values: [], mustRollBack: false, waitMs: 0 };
      return execute({ query } as unknown as pg.Client, request, counts, 3);
    };
    await run('40001', '40P01');
    assert.deepEqual(counts, { retries: 2, rollbacks: 0, skippedDeliveries: 1 });
    await assert.rejects(run('40001', '40001', '40001'), /in each of 3 attempts/);
    await assert.rejects(run('23505'), /error 23505/);
    await assert.rejects(run('TC001'), /error TC001/);
  });
});
