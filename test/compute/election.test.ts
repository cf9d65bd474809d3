/**
 * Elections over nodes that the test drives by hand: which node is the donor, and elections that are
 * overtaken, refused, or short of nodes.
 */
import assert from 'node:assert/strict';
import { elect } from '../../src/compute/primary/election.js';
import { DbError, isDbError } from '../../src/base/errors.js';
import { lsn } from '../../src/engine/lsn.js';
import { QuorumConfig } from '../../src/engine/quorum/config.js';
import type { Configuration, WriterKind } from '../../src/engine/quorum/types.js';
import { withinFakeMs } from '../helpers/fake-time.js';
import { FakeLinks, FakeNode, settle, silent } from './fake-storage.js';

const BASE = lsn(1024 * 1024);
const config = new QuorumConfig({ voters: ['1', '2', '3'], writeQuorum: 2, readQuorum: 2 });
const SOON_MS = 150;

describe('elect', () => {
  let links: FakeLinks;
  let nodes: FakeNode[];

  beforeEach(() => {
    links = new FakeLinks();
    nodes = [100, 300, 200].map((end, i) => new FakeNode(String(i + 1), BASE, lsn(BASE + end)));
  });

  const up = (...ids: number[]): void => ids.forEach((id) => links.up(nodes[id - 1]!));
  const run = (timeoutMs = 5000, kind: WriterKind = 'primary'): ReturnType<typeof elect> =>
    elect(links.asLinks(), config, silent, timeoutMs, '', kind);

  it('chooses the longest WAL of the newest epoch, and its end and state from that node', async () => {
    up(1, 2, 3);
    nodes[2]!.write(Buffer.alloc(500)); // longer, but only with a torn record
    const { core, recoveryLsn, state } = await run();
    assert.equal(core.phase, 'leading');
    assert.equal(recoveryLsn, BASE + 200);
    assert.deepEqual(state, { of: '3', at: BASE + 200 });
    assert.ok(nodes.every((node) => node.promised === core.epoch));
  });

  it('prefers a newer epoch to a longer WAL', async () => {
    nodes[0]!.history = [
      { epoch: 0, startLsn: BASE },
      { epoch: 4, startLsn: lsn(BASE + 50) },
    ];
    up(1, 2, 3);
    const { recoveryLsn, state } = await run();
    assert.equal(recoveryLsn, BASE + 100);
    assert.deepEqual(state, { of: '1', at: BASE + 100 });
  });

  it('refuses a volume of another major version, and does not fence its primary', async () => {
    for (const node of nodes) node.postgresMajor = 20;
    up(1, 2, 3);
    await assert.rejects(run(), {
      code: 'VOLUME_OTHER_POSTGRES',
      message:
        'the volume belongs to PostgreSQL 20, but this release of OpenAurora runs PostgreSQL 17, 18 or 19',
    });
    assert.ok(nodes.every((node) => node.promised === 0));
  });

  it('refuses a writer that the mode does not admit, and does not fence the one that it does', async () => {
    up(1, 2, 3);
    await assert.rejects(run(5000, 'follower'), { code: 'VOLUME_NOT_FOLLOWING' });
    for (const node of nodes.slice(1))
      node.history = [...node.history, { epoch: 1, startLsn: lsn(BASE + 50), begins: 'following' }];
    await assert.rejects(run(), { code: 'VOLUME_FOLLOWING' });
    assert.ok(nodes.every((node) => node.promised === 0));
  });

  it('begins to follow with a demotion', async () => {
    up(1, 2, 3);
    assert.equal((await run(5000, 'demotion')).core.history.at(-1)!.begins, 'following');
  });

  it('chooses an epoch above every one that a node has promised', async () => {
    nodes[1]!.promised = 41;
    up(1, 2, 3);
    assert.equal((await run()).core.epoch, 42);
  });

  it('waits for enough nodes to connect', async () => {
    up(2);
    const election = run();
    setTimeout(() => up(3), 30);
    assert.equal((await election).recoveryLsn, BASE + 300);
  });

  it('gives up with QUORUM_LOST when they do not come', async () => {
    up(1);
    await assert.rejects(run(SOON_MS), (err) => isDbError(err, 'QUORUM_LOST') && /1 of 3/.test(err.message));
    assert.deepEqual(links.eventNames(), []);
  });

  it('succeeds without a node that hangs', async () => {
    up(1, 2, 3);
    links.client('2')!.promise = () => new Promise(() => undefined);
    assert.equal((await withinFakeMs(2000, run)).recoveryLsn, BASE + 200);
  });

  it('waits for learners to become voters, and names them when they do not', async () => {
    nodes[0]!.learner = 'damaged-log';
    up(1, 2);
    await assert.rejects(
      run(SOON_MS),
      (err) => isDbError(err, 'QUORUM_LOST') && /1 of them cannot vote/.test(err.message),
    );
    const election = run();
    setTimeout(() => (nodes[0]!.learner = null), 30);
    assert.equal((await election).recoveryLsn, BASE + 300);
  });

  it('succeeds when one node refuses us, and fails when two do', async () => {
    links.refuse('1');
    const election = run();
    up(2, 3);
    assert.equal((await election).recoveryLsn, BASE + 300);

    const other = new FakeLinks();
    const refused = assert.rejects(elect(other.asLinks(), config, silent, 60_000), (err) =>
      isDbError(err, 'NET_AUTH'),
    );
    other.refuse('1');
    other.refuse('2');
    await refused;
    // Also when it was known before.
    await assert.rejects(elect(other.asLinks(), config, silent, 60_000), (err) => isDbError(err, 'NET_AUTH'));
  });

  it('neither waits for members without a vote that hang, nor counts those that refuse us', async () => {
    const pageNode = new FakeNode('4', BASE);
    const members = { generation: 0, members: [...nodes, pageNode] } as unknown as Configuration;
    const never = (): Promise<never> => new Promise(() => undefined);
    Object.assign(links.up(pageNode), { status: never, promise: never });
    for (const id of ['5', '6']) links.refuse(id);
    let isElected = false;
    void elect(links.asLinks(), new QuorumConfig(config, members), silent, 5000).then(
      () => (isElected = true),
    );
    up(1, 2, 3);
    await settle();
    assert.ok(isElected);
  });

  it('turns to the next donor when the best cannot be read, as long as enough promises remain', async () => {
    nodes[1]!.failing.logTail = new DbError('LOG_DAMAGED', 'damaged');
    up(1, 2, 3);
    const { recoveryLsn } = await run();
    assert.equal(recoveryLsn, BASE + 200);
  });

  it('never starts from a shorter WAL because the only others cannot be read', async () => {
    nodes[1]!.failing.logTail = new DbError('LOG_DAMAGED', 'damaged');
    up(1, 2);
    await assert.rejects(run(SOON_MS), {
      code: 'QUORUM_LOST',
      message: 'the end of the newest WAL cannot be read (storage node 2: damaged)',
    });
  });

  it('chooses the donor again when a promise comes while it is read', async () => {
    let answer = (): void => undefined;
    up(1, 3, 2);
    const late = links.client('2')!;
    const promise = late.promise.bind(late);
    late.promise = async (request) => {
      await new Promise<void>((resolve) => (answer = resolve));
      return promise(request);
    };
    nodes[2]!.beforeTail = async () => {
      answer();
      await settle();
    };
    const { recoveryLsn, state } = await run();
    assert.equal(recoveryLsn, BASE + 300, 'node 2 has the longer log');
    assert.deepEqual(state, { of: '2', at: BASE + 300 });
  });

  it('tries a higher epoch when it is overtaken, and fails when it always is', async () => {
    up(1, 2, 3);
    let rivals = 1;
    for (const node of nodes) {
      const honest = node.promise.bind(node);
      node.promise = (request) => {
        if (rivals > 0 && node.id === '1') {
          rivals--;
          for (const n of nodes) n.promised = Math.max(n.promised, request.epoch + 5);
        }
        return honest(request);
      };
    }
    const { core } = await run();
    assert.equal(core.epoch, 7);
    rivals = Infinity;
    await assert.rejects(run(), (err) => isDbError(err, 'EPOCH_CONTENDED') && err.reaction === 'fence');
  });
});
