/**
 * A running primary that is cut off from storage nodes by the network alone: a replica takes over
 * automatically, writes that it could not make durable are nowhere, and once the network is repaired it
 * becomes a replica on its own. Runs one of the faults; all with THOROUGH.
 */
import { strict as assert } from 'node:assert';
import pg from 'pg';
import { accessByDirectory } from '../../src/cli/gateway-access.js';
import { promote } from '../../src/cluster/computes/promote.js';
import { freePort } from '../../src/cluster/ports.js';
import { Gateway } from '../../src/gateway/gateway.js';
import { FaultNet, type Address, type Flow } from '../../lab/servers/fault-net.js';
import { bankCluster } from '../helpers/bank-cluster.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { caughtUp, PATIENCE_MS, type Computes } from '../helpers/computes.js';
import { withEnvironment } from '../helpers/storage-settings.js';
import type { WatchedBank } from '../helpers/watched-bank.js';
import { THOROUGH } from '../helpers/thorough.js';

/** The compute whose connections go through the proxies, and its successor. */
const OLD = 'primary';
const HEIR = 'r1';

interface Fault {
  /** From the primary to storage nodes, and back. */
  there: Flow;
  back: Flow;
  nodes: readonly string[];
  /** Only with THOROUGH. */
  isRare?: true;
}

describe('failover after a network fault:', function () {
  this.timeout(PATIENCE_MS * 4);
  const net = new FaultNet();
  let cluster: TestCluster;
  let computes: Computes;
  let bank: WatchedBank;

  const start = async (): Promise<TestCluster> => {
    const created = await TestCluster.create();
    try {
      for (const { id } of created.storageNodes) await created.startStorage(id);
      const routes: Record<string, Address> = {};
      for (const { id, host, port } of created.storageNodes)
        routes[id] = await net.link(OLD, id, { host, port });
      await withEnvironment({ AURORA_COMPUTE_SETTINGS: JSON.stringify({ routes }) }, () => created.start());
      return created;
    } catch (err) {
      await created.destroy();
      throw err;
    }
  };
  after(() => net.heal());
  bankCluster(
    { [HEIR]: { failover: true }, r2: { failover: false } },
    (made) => ({ cluster, computes, bank } = made),
    start,
  );
  after(() => net.close());

  // Clients of a gateway, which has a network of its own, and so knows before the old primary does.
  let gateway: Gateway;
  let port: number;
  before(async () => {
    port = await freePort();
    gateway = await Gateway.start({
      access: accessByDirectory(cluster.layout.root),
      host: '127.0.0.1',
      port,
      readPort: await freePort(),
      waitMs: PATIENCE_MS,
      lagMsMax: PATIENCE_MS,
      connectionsMax: 10,
      say: () => undefined,
    });
  });
  after(() => gateway?.close(0));
  const throughGateway = async (): Promise<pg.Client> => {
    const client = new pg.Client({ host: '127.0.0.1', port, user: cluster.superuser, database: 'postgres' });
    client.on('error', () => undefined); // it is to lose its server
    await client.connect();
    return client;
  };

  const FAULTS: Record<string, Fault> = {
    'connections are reset, and refused': { there: 'cut', back: 'cut', nodes: ['1', '2', '3'], isRare: true },
    'nothing arrives any more': { there: 'drop', back: 'drop', nodes: ['1', '2', '3'] },
    'nothing arrives any more at two nodes of three': {
      there: 'drop',
      back: 'drop',
      nodes: ['2', '3'],
      isRare: true,
    },
    'it receives, but cannot send': { there: 'drop', back: 'pass', nodes: ['1', '2', '3'], isRare: true },
    'it sends, but receives nothing': { there: 'pass', back: 'drop', nodes: ['1', '2', '3'], isRare: true },
  };
  for (const [what, fault] of Object.entries(FAULTS)) {
    if (fault.isRare && !THOROUGH) continue;
    it(`a primary that is cut off (${what}) is replaced, and comes back as a replica`, async () => {
      const ghost = bank.nextId++;
      const stale = await computes.client(OLD);
      await stale.query('begin');
      await stale.query('insert into journal values ($1, 1, 2, 0)', [ghost]);
      await eventually('the gateway knows the primary', () => gateway.routing.writer?.name === OLD);
      const idle = await throughGateway();
      const lost = new Promise<number>((resolve) => idle.once('end', () => resolve(performance.now())));
      await bank.loadUntilBroken(OLD, async () => {
        const { bites } = net;
        const since = performance.now();
        for (const node of fault.nodes) {
          net.set(OLD, node, fault.there);
          net.set(node, OLD, fault.back);
        }
        await net.hasBitten(bites);
        const committed = stale.query('commit').then(
          () => true,
          () => false,
        );
        const { ms } = await bank.firstWrite([HEIR], since);
        console.log(`      first write elsewhere after ${Math.round(ms)} ms`);
        const next = await throughGateway();
        const { rows } = await next.query('select pg_is_in_recovery() as so');
        assert.deepEqual(rows, [{ so: false }]);
        console.log(
          `      through the gateway: session ended after ${Math.round((await lost) - since)} ms, new one after ${Math.round(performance.now() - since)} ms`,
        );
        await next.end();
        // The old primary ends its sessions without waiting for the network to come back.
        assert.equal(await committed, false, 'a primary that was cut off let a transaction commit');
        console.log(`      its sessions ended after ${Math.round(performance.now() - since)} ms`);
        net.heal();
        await computes.is(OLD, 'replica');
      });
      const [writer, reader] = [await computes.client(HEIR), await computes.client(OLD)];
      await caughtUp(writer, reader);
      // A commit that reached some node may have happened without an answer, as with any server that is lost; any
      // other must not.
      const unheard = fault.there !== 'pass' && fault.nodes.length === cluster.storageNodes.length;
      if (!unheard) bank.unsureOf(ghost);
      for (const client of [writer, reader]) await bank.auditBy(client);
      await Promise.all([writer.end(), reader.end()]);
      // For the next fault: back to the one behind the proxies.
      await promote({ root: cluster.layout.root, name: OLD, force: false, timeoutMs: PATIENCE_MS });
      await computes.is(OLD, 'primary');
      await computes.is(HEIR, 'replica');
    });
  }
});
