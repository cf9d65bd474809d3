/** Which gateway the URLs of branches lead to, and by which host. */
import assert from 'node:assert/strict';
import { cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { addressOfGateway } from '../../src/cluster/branches/access.js';
import { throughGateway } from '../../src/cluster/branches/url.js';
import { announce, announcedGateways, type Announcement } from '../../src/gateway/announcement.js';
import { useDirectory } from '../helpers/fixture.js';

const on = (host: string, more: Partial<Announcement> = {}, port = 6432): Announcement => ({
  listen: { host, port },
  advertise: null,
  domain: null,
  hasSqlPort: false,
  ...more,
});

describe("a branch's URL through a gateway", () => {
  const temp = useDirectory('for each test');

  it('has a host that the clients of the branch can reach', () => {
    const connection = { host: '10.0.0.1', port: 31731, role: 'app', password: 'pw', database: 'shop' };
    const domain = 'db.test';
    for (const [gateway, ownHost, expected] of [
      [on('127.0.0.1'), '127.0.0.1', 'localhost:6432'],
      [on('127.0.0.1', { domain }), '127.0.0.1', 'localhost:6432'],
      [on('127.0.0.1'), '10.0.0.1', null],
      [on('::1'), '127.0.0.1', '[::1]:6432'],
      [on('0.0.0.0'), '127.0.0.1', 'localhost:6432'],
      [on('0.0.0.0'), '10.0.0.1', '10.0.0.1:6432'],
      [on('0.0.0.0', { domain }), '10.0.0.1', 'ep-1.db.test:6432'],
      [on('0.0.0.0', { domain, hasSqlPort: true }), '10.0.0.1', 'ep-1-pooler.db.test:6432'],
      [on('0.0.0.0', { domain, advertise: { host: 'lb.test', port: 7000 } }), '10.0.0.1', 'lb.test:7000'],
      [on('127.0.0.1', { domain, advertise: { host: domain, port: 5432 } }), '10.0.0.1', 'ep-1.db.test:5432'],
    ] as const) {
      const address = addressOfGateway(gateway, ownHost);
      assert.equal(
        address && throughGateway({ connection }, address, 'ep-1').url,
        expected && `postgresql://app.ep-1:pw@${expected}/shop?options=endpoint%3Dep-1`,
      );
    }
    const userOf = (gateway: Announcement, label: string): string =>
      new URL(throughGateway({ connection }, addressOfGateway(gateway, '127.0.0.1')!, label).url).username;
    assert.equal(userOf(on('127.0.0.1'), 'ep-main'), 'app');
  });

  it('names only a gateway that runs, and with this very directory', () => {
    const [run, copy] = [temp.path('run'), temp.path('copy')];
    const ports = (dir: string): number[] => announcedGateways(dir).map(({ listen }) => listen.port);
    assert.deepEqual(ports(run), []);
    announce(run, on('127.0.0.1', {}, 1));
    const withdraw = announce(run, on('127.0.0.1', { hasSqlPort: true }, 2));
    assert.deepEqual(ports(run), [2, 1]);
    cpSync(run, copy, { recursive: true });
    assert.deepEqual(ports(copy), []);
    withdraw();
    assert.deepEqual(ports(run), [1]);
    const file = path.join(run, readdirSync(run)[0]!);
    const stored = JSON.parse(readFileSync(file, 'utf8')) as object;
    for (const left of [{ ...stored, pid: 2 ** 31 - 1 }, { ...stored, argument: 'another program' }, '']) {
      writeFileSync(file, left === '' ? left : JSON.stringify(left));
      assert.deepEqual(ports(run), []);
    }
  });
});
