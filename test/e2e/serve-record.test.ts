/** Three hosts follow the cluster's record of its hosts, of the branches of each, and of the API's keys. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import type { ListedHost } from '../../src/cluster/hosts/retire/list.js';
import { PATIENCE_MS } from '../helpers/cluster.js';
import { DROP_TEMPLATES } from '../helpers/small-catalog.js';
import { statusOn } from '../hosts/cluster.js';
import { whyNoHosts } from '../hosts/network.js';
import { MEMBERS, ServedHosts } from '../hosts/served.js';
import { printOnFailure } from '../helpers/fixture.js';
import { thorough } from '../helpers/thorough.js';

const API_PORT = '8080';

describe("the cluster's record of what should run", function () {
  this.timeout(PATIENCE_MS * 10);
  this.bail(true);
  let served: ServedHosts;

  const aurora = (host: number, ...args: string[]): Promise<string> => served.hosts.aurora(host, ...args);
  const address = (host: number): string => served.hosts.address(host);

  async function listed(on: number): Promise<unknown[]> {
    const { hosts } = JSON.parse(await aurora(on, 'host', 'list', '--json')) as { hosts: ListedHost[] };
    return hosts.map(({ state, storageNodes, computes, branches }) => [
      state,
      storageNodes.length,
      computes.length,
      ...branches,
    ]);
  }

  /** Through a gateway, which starts no branch. */
  async function onDev(gateway: number, sql: string): Promise<string> {
    const place = `host=${address(gateway)} port=6432 options=branch=dev`;
    return (await aurora(gateway, 'psql', place, '-Atqc', sql)).trim();
  }

  async function apiStatus(host: number, key: string): Promise<string> {
    const url = `http://127.0.0.1:${API_PORT}/api/v2/projects`;
    const ask = `fetch('${url}', { headers: { authorization: 'Bearer ${key}' } }).then((r) => console.log(String(r.status)))`;
    return (await served.hosts.shell(host, `${process.execPath} -e "${ask}"`)).output.trim();
  }

  before(async function () {
    if (whyNoHosts() !== null) this.skip();
    served = await ServedHosts.create();
    for (const host of MEMBERS) {
      served.hosts.export(host, {
        AURORA_BRANCHES: 'on',
        AURORA_API_PORT: API_PORT,
        AURORA_PLAIN_HTTP: 'on',
      });
      served.start(host);
    }
    await served.ready(1);
    // Without a statement, psql would wait for its standard input.
    if (DROP_TEMPLATES.length > 0) await served.sql(1, ...DROP_TEMPLATES);
    await served.ready(...MEMBERS);
  });
  after(() => served?.destroy());
  printOnFailure(() => served.describe());

  it("has each host's branches, which every gateway serves", async () => {
    await aurora(3, 'branch', 'create', 'dev');
    await aurora(3, 'branch', 'create', 'stopped');
    await aurora(3, 'stop', '--branch', 'stopped');
    await onDev(1, "create table item as select 'pen' as name");
    assert.equal(await onDev(2, 'table item'), 'pen');
    assert.deepEqual(await listed(1), [
      ['member', 1, 1],
      ['member', 1, 1],
      ['member', 1, 1, 'dev'],
    ]);
  });

  it('has the keys, so that each is created and revoked for all hosts at once', async () => {
    const key = (await aurora(1, 'api', 'key', 'create', 'ci')).trim();
    assert.deepEqual([await apiStatus(2, key), await apiStatus(3, key)], ['200', '200']);
    await aurora(2, 'api', 'key', 'revoke', 'ci');
    assert.deepEqual([await apiStatus(1, key), await apiStatus(3, key)], ['401', '401']);
  });

  it('gives a host with a new volume its branches and the keys, before it is ready', async () => {
    const key = (await aurora(3, 'api', 'key', 'create', 'ci')).trim();
    const portOfDev = async (): Promise<unknown> =>
      JSON.parse(await aurora(3, 'branch', 'get', 'dev', '--json')).port;
    const port = await portOfDev();
    await served.loseVolume(3);
    served.start(3);
    await served.ready(3);
    assert.equal(await onDev(3, 'table item'), 'pen');
    assert.equal(await portOfDev(), port);
    assert.doesNotMatch(served.output(3), /branch "stopped"/);
    assert.equal(await apiStatus(3, key), '200');
  });

  thorough("loses the primary's host by one command, which passes its branches on", async () => {
    await aurora(
      3,
      'promote',
      (await statusOn(served.hosts, 3)).computes.find(({ elsewhere }) => !elsewhere)!.name,
    );
    // Once on that host itself, and again on another.
    for (const on of [3, 2]) await aurora(on, 'host', 'remove', address(3));
    assert.deepEqual(await listed(2), [
      ['member', 1, 1, 'dev'],
      ['member', 1, 1],
      ['removed', 0, 0],
    ]);
    await served.says(3, /was removed from the cluster/);
    assert.match(await served.probe(3, '/ready'), /^HTTP\/1.1 503[^]*was removed/);
    assert.equal(await onDev(2, 'table item'), 'pen');
    await served.until(
      1,
      'finds nothing wrong',
      async () => (await served.hosts.shell(1, 'aurora status --check')).status === 0,
    );
  });

  thorough('keeps a removed host out, with or without its volume, until it is added again', async () => {
    assert.equal(await served.signal(3, 'SIGTERM'), 0);
    served.start(3);
    await served.says(3, /was removed from the cluster/);
    assert.doesNotMatch(served.output(3), /starting/);
    await served.loseVolume(3);
    served.start(3);
    await served.says(3, /no member admits this host: .*aurora host add/);
    await aurora(2, 'host', 'add', address(3));
    await served.ready(3);
    await served.assertOneCluster();
    assert.deepEqual(await listed(3), [
      ['member', 1, 1, 'dev'],
      ['member', 1, 1],
      ['member', 1, 1],
    ]);
  });

  thorough('shrinks to one host, past one that is lost and comes back', async () => {
    await served.powerOff(3);
    await aurora(2, 'host', 'remove', address(3));
    served.start(3);
    await served.says(3, /was removed from the cluster/);
    assert.doesNotMatch(served.output(3), /starting/);
    // This host's record of the branches' members is from before that removal.
    const copy = path.join(served.hosts.directory(2), 'hosts.json');
    const outdated = readFileSync(copy);
    await aurora(1, 'host', 'remove', address(1));
    assert.equal(await served.signal(2, 'SIGTERM'), 0);
    // It may stop before it has looked at the list again.
    writeFileSync(copy, outdated);
    for (const host of [1, 3]) await served.powerOff(host);
    served.start(2);
    await served.ready(2);
    assert.deepEqual(await listed(2), [
      ['removed', 0, 0],
      ['member', 1, 1, 'dev'],
      ['removed', 0, 0],
    ]);
    assert.equal(await onDev(2, 'table item'), 'pen');
  });
});
