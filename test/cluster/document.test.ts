/** The membership document, as commands on several hosts use it alongside their own cluster.db. */
import assert from 'node:assert/strict';
import path from 'node:path';
import {
  changeDocument,
  readDocument,
  type DocumentAccess,
  type Kept,
} from '../../src/cluster/connections/document.js';
import { nextDocument } from '../../src/cluster/records/members-document.js';
import type { StorageNodeInfo } from '../../src/cluster/records/manifest.js';
import { firstPlacement } from '../../src/engine/placement/placement.js';
import { defaultQuorum, type Configuration } from '../../src/engine/quorum/index.js';
import { placementChange } from '../../src/storage/node/placement/proposer.js';
import { DocumentCluster, type DocumentNode } from '../helpers/document-nodes.js';

/** The next configuration of `host`, with a node that it keeps. */
function withNode(
  { layout, record }: DocumentAccess,
  id: string,
): { next: Configuration; node: StorageNodeInfo } {
  const { configuration } = record;
  const node = { id, host: '127.0.0.1', port: 1, dir: path.join(layout.root, 'storage', id) };
  const member = { id, host: node.host, port: node.port, zone: '', voter: false };
  const members = [...configuration.members, member];
  return { next: { ...configuration, generation: configuration.generation + 1, members }, node };
}

function add(host: DocumentAccess, id: string): Promise<Kept> {
  const { next, node } = withNode(host, id);
  return changeDocument(host, (now) => nextDocument(host.layout, host.record, now, next, { node }));
}

const membersOf = ({ record }: DocumentAccess): string =>
  `${record.membership.generation}: ${record.membership.members.map(({ id }) => id).join(' ')}`;

describe('the membership document', () => {
  let cluster: DocumentCluster;
  beforeEach(async () => {
    cluster = new DocumentCluster();
    await cluster.start();
  });
  afterEach(() => cluster.destroy());

  it('is written by the first change only; a read asks no node to remember anything', async () => {
    assert.deepEqual(await readDocument(cluster.host('a')), { isOnNodes: true, document: null });
    assert.deepEqual(
      cluster.nodes.map(({ record }) => record),
      [null, null, null],
    );
  });

  it('gives a generation to one of several hosts, and the others follow it', async () => {
    const hosts = ['a', 'b', 'c'].map((name) => cluster.host(name));
    const outcomes = await Promise.allSettled(hosts.map((host, i) => add(host, `${4 + i}`)));
    const winner = outcomes.findIndex(({ status }) => status === 'fulfilled');
    const codes = outcomes.flatMap((o) =>
      o.status === 'rejected' ? [(o.reason as { code: string }).code] : [],
    );
    assert.deepEqual(codes, ['CLUSTER_CHANGED', 'CLUSTER_CHANGED']);
    for (const host of hosts) {
      await readDocument(host);
      assert.equal(membersOf(host), `2: 1 2 3 ${4 + winner}`);
    }
  });

  it('lets a host resume the change that its command began before it died', async () => {
    const host = cluster.host('a');
    await add(host, '4'); // and nothing reaches cluster.db
    assert.equal(membersOf(host), '1: 1 2 3');
    const [again, other] = [cluster.again(host), cluster.host('b')];
    const dirs: (string | undefined)[] = [];
    for (const each of [again, other]) {
      await readDocument(each);
      assert.equal(membersOf(each), '2: 1 2 3 4');
      dirs.push(each.record.storageNodes.find(({ id }) => id === '4')?.dir);
    }
    assert.deepEqual(dirs, [path.join(host.layout.root, 'storage', '4'), '']);
  });

  it('is completed from cluster.db if only the balancer has written it', async () => {
    const host = cluster.host('a');
    const { configuration } = host.record;
    const from = firstPlacement(configuration.members, 3);
    const next = { ...from, version: 2 };
    await changeDocument(host, placementChange(configuration, { from, next }));
    await changeDocument(host, placementChange(configuration, { from, next: { ...next, isPaused: true } }));
    host.record.adoptMembers(configuration, { retired: ['0'] }, { put: [], gone: [] });
    const { document } = await add(host, '4');
    assert.deepEqual(document?.placement, next, 'a placement has one successor');
    assert.deepEqual([document.retired, document.hosts.length], [['0'], 1]);
  });

  it('can be changed with a minority of the nodes down, and lists them when more are down', async () => {
    const host = cluster.host('a');
    await cluster.nodes[0]!.close();
    assert.ok((await add(host, '4')).document);
    await cluster.nodes[1]!.close();
    await assert.rejects(add(cluster.again(host), '5'), (err: { code: string; message: string }) => {
      assert.equal(err.code, 'DOCUMENT_TOO_FEW');
      assert.match(err.message, /^2 of the 3 storage nodes .* these do not: 1 \(.*\), 2 \(.*\)$/);
      return true;
    });
  });

  it('cannot be bypassed by a host that reaches too few nodes', async () => {
    const host = cluster.host('a');
    await cluster.nodes[0]!.close();
    await cluster.nodes[1]!.close();
    await assert.rejects(add(host, '4'), { code: 'DOCUMENT_TOO_FEW' });
  });

  describe('with two copies, one of them lost,', () => {
    const without = ({ record }: DocumentAccess, id: string): Configuration => {
      const { generation, members } = record.configuration;
      return { generation: generation + 1, members: members.filter((m) => m.id !== id), ...defaultQuorum(1) };
    };
    const remove = (host: DocumentAccess, id: string): Promise<Kept> => {
      const next = without(host, id);
      return changeDocument(host, (now) => nextDocument(host.layout, host.record, now, next, {}));
    };
    let two: DocumentCluster;
    beforeEach(async () => {
      two = new DocumentCluster(2);
      await two.start();
    });
    afterEach(() => two.destroy());

    it('lets the only host remove it with its cluster.db', async () => {
      const host = two.host('a');
      await two.nodes[1]!.close();
      assert.deepEqual(await remove(host, '2'), { isOnNodes: false, document: null });
    });

    it('gives up a change that the loss interrupted', async () => {
      const host = two.host('a');
      const [stays, lost] = two.nodes as [DocumentNode, DocumentNode];
      let closed: Promise<void> | null = null;
      lost.onMessage = (name) => {
        if (name === 'AcceptDocument') closed ??= lost.close();
      };
      assert.equal((await add(host, '3')).isOnNodes, false);
      await closed;
      assert.match(stays.record!.accepted!.value.text, /"id":"3"/);
      assert.equal((await remove(host, '2')).isOnNodes, false);
      host.record.change(without(host, '2'));
      const { document } = await readDocument(host);
      assert.equal(document?.configuration.members.length, 3);
      assert.equal(membersOf(host), '2: 1');
      assert.deepEqual(
        (await add(host, '4')).document?.configuration.members.map(({ id }) => id),
        ['1', '4'],
      );
    });

    it('lets none of several hosts do so, unless its user says that it is alone', async () => {
      const [first, second] = [two.host('a'), two.host('b')];
      await add(first, '3');
      await readDocument(second);
      await two.nodes[1]!.close();
      await assert.rejects(remove(second, '2'), (err: { code: string; hint: string }) => {
        assert.equal(err.code, 'DOCUMENT_TOO_FEW');
        assert.match(err.hint, /--force/);
        return true;
      });
      assert.equal((await remove({ ...second, isAlone: true }, '2')).isOnNodes, false);
    });
  });
});
