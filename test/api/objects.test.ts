/** The times and hosts in the API's objects. `npm run test:long -- neon` checks whole answers against Neon's types. */
import assert from 'node:assert/strict';
import { hostOf, parametersOf } from '../../src/api/project/addresses.js';
import { branchObject, endpointObject } from '../../src/api/project/objects.js';
import type { BranchEntry } from '../../src/cluster/branches/list/entries.js';

const day = (n: number): string => `2026-01-0${n}T00:00:00.000Z`;
const DEV: BranchEntry = {
  name: 'dev',
  label: 'ep-1',
  volumeId: 'v1',
  postgresMajor: 18,
  parentId: 'v0',
  parent: null,
  lsn: '0/1000000',
  committedAt: null,
  createdAt: day(2),
  expiresAt: null,
  isProtected: false,
  state: 'ready',
  passwordRole: null,
  isMasked: false,
};

describe("the API's objects", () => {
  it('have the times of the creation, the last change and the last reset', () => {
    const cases: [string, Partial<BranchEntry>, number, number, number?][] = [
      ['new', {}, 2, 2],
      ['renamed', { updatedAt: day(3) }, 2, 3],
      ['reset', { identity: 'v', existsSince: day(1) }, 1, 2, 2],
      ['reset by an earlier release', { identity: 'v' }, 2, 2, 2],
      ['a kept state', { identity: 'v', isPutAside: true, existsSince: day(4), updatedAt: day(3) }, 4, 4],
      ['main, restored to a kept state', { name: 'main', existsSince: day(1), updatedAt: day(5) }, 1, 5, 5],
    ];
    for (const [what, entry, created, updated, reset] of cases) {
      const branch = branchObject('p', { ...DEV, ...entry });
      assert.deepEqual(
        [branch.created_at, branch.updated_at, branch.last_reset_at],
        [day(created), day(updated), reset && day(reset)],
        what,
      );
    }
  });

  it("name a gateway as an endpoint's host only if that host leads to the branch", () => {
    const server = { host: '::1', port: 20_000, isUp: true, asleepSince: null, suspendAfterMs: null };
    const gateway = { host: 'gate', port: 6432 };
    for (const [given, ...expected] of [
      [null, '[::1]:20000', '[::1]:20000'],
      [gateway, '[::1]:20000', '[::1]:20000'],
      [{ ...gateway, domain: 'db.test' }, 'ep-1.db.test:6432', 'db.test:6432'],
      [{ ...gateway, domain: 'db.test', port: 5432 }, 'ep-1.db.test', 'db.test'],
    ] as const) {
      const endpoint = endpointObject({ projectId: 'p', gateway: given }, DEV, server);
      assert.deepEqual([endpoint.host, endpoint.proxy_host], expected);
    }
    // As neonctl makes a URL of it.
    const url = new URL(`postgresql://${hostOf({ ...gateway, isOnlyWay: true }, 'ep-1', server)}`);
    Object.assign(url, { pathname: 'shop', username: 'app' }).searchParams.set('sslmode', 'require');
    assert.equal(url.href, 'postgresql://app@gate:6432/shop?options=endpoint%3Dep-1&sslmode=require');
    const connection = { ...server, role: 'app' };
    assert.deepEqual(parametersOf({ ...gateway, isOnlyWay: true }, 'ep-1', connection), {
      host: 'gate:6432',
      role: 'app.ep-1',
    });
    assert.deepEqual(parametersOf(gateway, 'ep-1', connection), { host: '[::1]:20000', role: 'app' });
  });
});
