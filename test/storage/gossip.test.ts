// Three storage nodes in processes of their own. A killed node is suspected, then dead to the others within
// the bound, and back under a higher incarnation. A node that is stopped for ten seconds dies to the others,
// refutes when it continues, and takes no other for dead. A node that stops cleanly has left. A node's view
// of its peers matches their own status. Malformed gossip changes nothing.
import assert from 'node:assert/strict';
import { suspicionRounds, type GossipView, type MemberView } from '../../src/engine/gossip/index.js';
import { gossipBody } from '../../src/net/codecs.js';
import * as m from '../../src/net/messages.js';
import type { StorageClient } from '../../src/net/storage-client.js';
import { TestVolume } from './volume.js';

const INTERVAL_MS = 500;
/**
 * With three nodes a probe's turn comes within three rounds and fails after one. Then come the suspicion, one round
 * to spread it, and one of slack.
 */
const DEATH_ROUNDS = 3 + 1 + suspicionRounds(3) + 2;
/** For nodes that a busy machine holds up at different moments. */
const SLACK_ROUNDS = 6;
const IDS = ['n1', 'n2', 'n3'];

describe('in gossip between storage nodes,', function () {
  this.timeout(90_000);
  let volume: TestVolume;
  const clients = new Map<string, StorageClient>();

  before(async () => {
    volume = await TestVolume.create(IDS, []);
    await Promise.all(IDS.map((id) => start(id)));
  });
  after(() => volume?.destroy());

  async function start(id: string): Promise<void> {
    await volume.spawn(id, { gossip: { intervalMs: INTERVAL_MS } });
    clients.set(id, await volume.client(id));
  }

  const view = (id: string): Promise<GossipView> => clients.get(id)!.gossipView(5000);

  async function member(viewer: string, id: string): Promise<MemberView> {
    const found = (await view(viewer)).members.find((one) => one.id === id);
    assert.ok(found, `${viewer} does not know ${id}`);
    return found;
  }

  /** Returns a function that counts the rounds which all viewers have begun from now on. It is the tests' clock. */
  async function countRounds(viewers: string[]): Promise<() => Promise<number>> {
    const begun = await Promise.all(viewers.map(view));
    for (const { intervalMs } of begun) assert.equal(intervalMs, INTERVAL_MS);
    return async () =>
      Math.min(...(await Promise.all(viewers.map(view))).map(({ rounds }, i) => rounds - begun[i]!.rounds));
  }

  /** Until all viewers have `id` in `state`; the rounds that it took and the states passed through. */
  async function until(
    viewers: string[],
    id: string,
    state: string,
    roundsMax: number,
  ): Promise<{ rounds: number; passed: Set<string> }> {
    const roundsSince = await countRounds(viewers);
    const passed = new Set<string>();
    for (;;) {
      const rounds = await roundsSince();
      const seen = await Promise.all(viewers.map(async (viewer) => (await member(viewer, id)).state));
      for (const one of seen) passed.add(one);
      if (seen.every((one) => one === state)) return { rounds, passed };
      assert.ok(
        rounds <= roundsMax,
        `${id} is ${seen.join(', ')} to ${viewers.join(', ')} after ${rounds} rounds, not ${state}`,
      );
      await new Promise((resolve) => setTimeout(resolve, 25));
    }
  }

  async function allAlive(): Promise<void> {
    for (const id of IDS) await until(IDS, id, 'alive', 20);
  }

  it('all nodes learn of each other, with the positions that each reports', async () => {
    await allAlive();
    const status = await clients.get('n2')!.status();
    for (const viewer of IDS) {
      // A member is known before it has said anything of itself.
      const roundsSince = await countRounds([viewer, 'n2']);
      let known = await member(viewer, 'n2');
      while (known.scl !== status.scl || !(known.newsAgeMs! < 5 * INTERVAL_MS)) {
        assert.ok((await roundsSince()) <= 20, `no recent news of n2 at ${viewer}`);
        await new Promise((resolve) => setTimeout(resolve, 25));
        known = await member(viewer, 'n2');
      }
      const { epoch, scl, commitLsn, appliedLsn, gcLsn, address, load } = known;
      assert.deepEqual(
        [scl, commitLsn, appliedLsn, gcLsn, epoch],
        [status.scl, status.commitLsn, status.appliedLsn, status.gcLsn, status.history.at(-1)?.epoch],
      );
      assert.equal(address, `127.0.0.1:${volume.node('n2').endpoint.port}`);
      assert.ok(load >= 0 && load <= 1000, `load ${load}`);
    }
  });

  it('a killed node (kill -9) is suspect, then dead within the bound; restarted it is alive under a higher incarnation', async () => {
    const before = await member('n1', 'n3');
    await volume.kill('n3', 'SIGKILL');
    const { rounds, passed } = await until(['n1', 'n2'], 'n3', 'dead', DEATH_ROUNDS + SLACK_ROUNDS);
    assert.ok(passed.has('suspect'), [...passed].join());
    assert.equal((await member('n2', 'n3')).incarnation, before.incarnation);
    console.log(`      dead to both after ${rounds} rounds of ${DEATH_ROUNDS}`);
    await start('n3');
    const back = await until(['n1', 'n2'], 'n3', 'alive', 4 + SLACK_ROUNDS);
    assert.ok((await member('n1', 'n3')).incarnation > before.incarnation);
    console.log(`      alive to both ${back.rounds} rounds after its start`);
    await allAlive();
  });

  it('a node paused for ten seconds is declared dead, refutes that, and declares no other node dead', async () => {
    const before = await member('n1', 'n2');
    const deathsBefore = await deaths('n2');
    const process = volume.node('n2').process!;
    const begun = performance.now();
    process.kill('SIGSTOP');
    try {
      await until(['n1', 'n3'], 'n2', 'dead', DEATH_ROUNDS + SLACK_ROUNDS);
      await new Promise((resolve) => setTimeout(resolve, 10_000 - (performance.now() - begun)));
    } finally {
      process.kill('SIGCONT');
    }
    clients.set('n2', await volume.client('n2')); // the silence may have cost the connection
    const { rounds } = await until(['n1', 'n3'], 'n2', 'alive', 4 + SLACK_ROUNDS);
    console.log(`      alive to both ${rounds} rounds after SIGCONT`);
    const after = await member('n1', 'n2');
    assert.ok(after.incarnation > before.incarnation);
    await allAlive();
    assert.match(await metrics('n2'), /^aurora_gossip_refutations_total\{[^}]*\} [1-9]/m);
    assert.equal(await deaths('n2'), deathsBefore);
  });

  it('a node that stops cleanly has left, and is never suspected', async () => {
    await volume.kill('n3', 'SIGTERM');
    await until(['n1', 'n2'], 'n3', 'left', 3);
    await new Promise((resolve) => setTimeout(resolve, 4 * INTERVAL_MS));
    const { passed } = await until(['n1', 'n2'], 'n3', 'left', 1);
    assert.deepEqual([...passed], ['left']);
    await start('n3');
    await allAlive();
  });

  it('malformed gossip is counted and changes nothing; a tool may not gossip', async () => {
    const news = {
      id: 'n3',
      incarnation: 10 ** 6,
      status: 'dead',
      vector: await member('n1', 'n3'),
    } as const;
    const lie = { kind: 'news', seq: 0, target: '', digest: [], news: [news], wants: ['n1'] } as const;
    const before = await member('n1', 'n3');
    const peer = await volume.client('n1', 'peer');
    peer.sendEncoded(m.encodeFrame(m.Gossip, gossipBody(lie)));
    await peer.status();
    assert.match(await metrics('n1'), /^aurora_gossip_messages_refused_total\{[^}]*\} 1$/m);
    assert.deepEqual((await member('n1', 'n3')).incarnation, before.incarnation);
    const closed = new Promise((resolve) => clients.get('n1')!.once('close', resolve));
    clients.get('n1')!.sendEncoded(m.encodeFrame(m.Gossip, gossipBody({ ...lie, wants: [] })));
    await closed;
    clients.set('n1', await volume.client('n1'));
    assert.equal((await member('n1', 'n3')).state, 'alive');
  });

  /** How often it has taken a member for dead. */
  async function deaths(id: string): Promise<number> {
    return Number(/^aurora_gossip_deaths_total\{[^}]*\} (\d+)$/m.exec(await metrics(id))![1]);
  }

  async function metrics(id: string): Promise<string> {
    const { host, port } = volume.node(id).endpoint;
    return (await fetch(`http://${host}:${port}/metrics`)).text();
  }
});
