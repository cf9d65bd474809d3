/**
 * The rows of docs/reference/STATE.md: how to give each kind of state a value that it never had, and how to read it. Reading also
 * checks that the thing works: a slot decodes, a subscription follows, a replica and a gateway answer.
 */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { clusterLayout } from '../../src/cluster/directory/layout.js';
import { computeDaemonName, configFile } from '../../src/cluster/directory/running.js';
import { clusterStatus, type ClusterReport } from '../../src/cluster/status/status.js';
import { eventually } from '../helpers/cluster.js';
import { primaryOf, sql, type Branch, type Server, type Site } from './site.js';
import { DISABLED, EMPTY, NONE, OPEN, RESET, UNREADABLE } from './table.js';

export interface Place {
  readonly site: Site;
  readonly server: Server;
  /** Null for a copy. */
  readonly branch: Branch | null;
}

export interface BranchPlace extends Place {
  readonly branch: Branch;
}

export interface Kind {
  change?(place: BranchPlace): Promise<unknown>;
  /** Its change is a command, which is slow: only some steps make one. */
  readonly isChangedByCommand?: boolean;
  /** All branches have the same value. It exists only in a spread cluster. */
  readonly isOfSpreadCluster?: boolean;
  /** Takes it away, so that the compute may sleep, or be upgraded. */
  remove?(place: BranchPlace): Promise<unknown>;
  read(place: Place): Promise<string>;
}

export const SCHEMA = [
  'create table ledger (id int primary key)',
  'create table feed (id int primary key)',
  'create table pending (id int)',
  'create unlogged table cart (id int)',
  'create sequence invoice',
  'create unlogged sequence ticket',
  'create role clerk login',
  'create extension dblink',
];

const LEDGER = "select count(*) || ' rows, sum ' || coalesce(sum(id), 0) from ledger";
/** SQLSTATE of reading an unlogged table during recovery. */
const FEATURE_NOT_SUPPORTED = '0A000';

async function valueOf(server: Pick<Server, 'port'>, query: string, otherwise = NONE): Promise<string> {
  return (await sql(server, query)).join(', ') || otherwise;
}

function unloggedValue(server: Server, query: string, otherwise: string): Promise<string> {
  return valueOf(server, query, otherwise).catch((err: Error & { code?: string }) => {
    if (err.code !== FEATURE_NOT_SUPPORTED) throw err;
    return UNREADABLE;
  });
}

/** Waits for a server that may be starting. A refused connection is an answer, and the last one is reported. */
async function answers(what: string, port: number, query: string, expected: string): Promise<void> {
  let last = '';
  const probe = async (): Promise<boolean> => {
    last = await valueOf({ port }, query).catch((err: Error) => err.message);
    return last === expected;
  };
  await eventually(what, probe).catch((cause: unknown) => {
    throw new Error(`${what}: expected "${expected}", got "${last}"`, { cause });
  });
}

function reportOf({ report }: Server): ClusterReport {
  assert.ok(report, 'this kind of state belongs to a cluster');
  return report;
}

async function commitPrepared({ server }: Place): Promise<void> {
  for (const gid of await sql(server, 'select gid from pg_prepared_xacts'))
    await sql(server, `commit prepared '${gid}'`);
}

/** Drops the subscription in the way that is safe on a copy, which must leave the original's slot alone. */
async function dropSubscription({ site, server, branch }: BranchPlace): Promise<void> {
  if ((await valueOf(server, 'select subname from pg_subscription')) === NONE) return;
  const change = 'alter subscription feed';
  await sql(server, `${change} disable`, `${change} set (slot_name = none)`, 'drop subscription feed');
  branch.slot = NONE;
  await site.publisher.dropSlotsBut(site.branches.map(({ slot }) => slot));
}

const subscription: Kind = {
  async change(place) {
    const { site, server, branch } = place;
    if ((await valueOf(server, 'select subenabled from pg_subscription')) === 'true') return;
    await dropSubscription(place);
    branch.slot = `feed_${site.next()}`;
    await sql(
      server,
      'delete from feed',
      `create subscription feed connection '${site.publisher.conninfo}' publication feed
       with (slot_name = ${branch.slot}, copy_data = false)`,
    );
  },
  remove: dropSubscription,
  async read({ site, server, branch }) {
    const isEnabled = await valueOf(server, 'select subenabled from pg_subscription');
    if (isEnabled !== 'true') return isEnabled === NONE ? NONE : DISABLED;
    if (branch === null) return 'enabled';
    const newest = String(await site.publisher.publish());
    await answers('the subscription follows', server.port, 'select max(id) from feed', newest);
    return valueOf(
      server,
      "select max(id) - min(id) + 1 - count(*) || ' missing since ' || min(id) from feed",
    );
  },
};

const slot: Kind = {
  async change(place) {
    const { server } = place;
    const changes = "select count(*) from pg_logical_slot_get_changes('consumer', null, null)";
    if ((await slot.read(place)) !== NONE) return sql(server, changes);
    await commitPrepared(place); // a new slot waits for it
    return sql(server, "select pg_create_logical_replication_slot('consumer', 'test_decoding')");
  },
  remove: ({ server }) => sql(server, "select pg_drop_replication_slot('consumer')"),
  async read({ server }) {
    const consumer = "select wal_status from pg_replication_slots where slot_name = 'consumer'";
    if ((await valueOf(server, consumer)) === NONE) return NONE;
    // After a crash it may repeat older changes, but it must have the newest.
    return valueOf(
      server,
      `select max(substring(data from 'public.ledger: INSERT: id.integer.:(\\d+)')::int)
       from pg_logical_slot_peek_changes('consumer', null, null)`,
    );
  },
};

/** In the order of their changes: the slot is consumed before the newest row is written. */
export const KINDS: Record<string, Kind> = {
  subscription,
  'replication slot': slot,
  'prepared transaction': {
    async change(place) {
      await commitPrepared(place);
      const id = place.site.next();
      await sql(place.server, 'begin', `insert into pending values (${id})`, `prepare transaction 'p${id}'`);
    },
    remove: commitPrepared,
    read: ({ server }) => valueOf(server, 'select gid from pg_prepared_xacts'),
  },
  sequence: {
    change: ({ server }) => sql(server, "select nextval('invoice') from generate_series(1, 50)"),
    read: ({ server }) => valueOf(server, 'select last_value from invoice'),
  },
  'unlogged table': {
    change: ({ site, server }) => sql(server, 'delete from cart', `insert into cart values (${site.next()})`),
    read: ({ server }) => unloggedValue(server, 'table cart', EMPTY),
  },
  'unlogged sequence': {
    change: ({ site, server }) => sql(server, `select setval('ticket', ${2 + site.next()}, false)`),
    read: ({ server }) => unloggedValue(server, 'select last_value from ticket where last_value > 1', RESET),
  },
  'settings files, ALTER SYSTEM': {
    async change({ site, server }) {
      const value = `${5001 + 2 * site.next()}kB`;
      await sql(server, `alter system set maintenance_work_mem = '${value}'`, 'select pg_reload_conf()');
      await answers('the reload takes effect', server.port, 'show maintenance_work_mem', value);
    },
    read: ({ server }) => valueOf(server, 'show maintenance_work_mem'),
  },
  'settings by config set': {
    isChangedByCommand: true,
    change: ({ site, branch }) => site.on(branch, 'config', 'set', `work_mem=${5000 + site.next()}kB`),
    read: ({ server }) => valueOf(server, 'show work_mem'),
  },
  'roles, passwords': {
    change: ({ site, server }) => sql(server, `alter role clerk password 'secret ${site.next()}'`),
    read: ({ server }) => valueOf(server, "select rolpassword from pg_authid where rolname = 'clerk'"),
  },
  'committed rows': {
    change: ({ site, server }) => sql(server, `insert into ledger values (${site.next()})`),
    read: ({ server }) => valueOf(server, LEDGER),
  },
  'access to other servers': {
    read: ({ site, server }) =>
      valueOf(
        server,
        `select * from dblink('${site.publisher.directConninfo}', $$select '${OPEN}'$$) t (v text)`,
      ).catch((err: Error & { detail?: string }) => {
        if (!err.detail?.includes('may not connect to other servers')) throw err;
        return NONE;
      }),
  },
  timeline: {
    read: ({ server }) => valueOf(server, 'select timeline_id from pg_control_checkpoint()'),
  },
  'backup configuration': {
    async read({ server }) {
      const { backup, directory } = reportOf(server);
      if (backup === null) return NONE;
      // Its problem would also be WAL that is not archived.
      const urlOf = (now: ClusterReport['backup']) => now?.base && now.problem === null && now.url;
      return (
        urlOf(backup) ||
        eventually('the backups work', async () => urlOf((await clusterStatus(directory)).backup))
      );
    },
  },
  'history window': {
    isChangedByCommand: true,
    change: ({ site, branch }) =>
      site.on(branch, 'storage', 'configure', '--history-window', `${600 + (site.next() % 600)}s`),
    read: ({ server }) =>
      Promise.resolve([...new Set(reportOf(server).storage.map((node) => node.retention?.timeMs))].join()),
  },
  placement: {
    isChangedByCommand: true,
    isOfSpreadCluster: true,
    change({ site, server }) {
      const balancer = reportOf(server).placement!.paused ? 'resume' : 'pause';
      return site.run([
        'storage',
        'configure',
        '--balancer',
        balancer,
        '--replace-after',
        `${3600 + site.next()}s`,
      ]);
    },
    read({ server }) {
      const { placement } = reportOf(server);
      if (!placement) return Promise.resolve(NONE);
      const { copies, paused, replaceAfterMs } = placement;
      return Promise.resolve(JSON.stringify({ copies, paused, replaceAfterMs }));
    },
  },
  'replica, ports': {
    async read({ server }) {
      const { computes } = reportOf(server);
      if (computes.length === 1) return NONE;
      const expected = `${await valueOf(server, LEDGER)} true`;
      const query = `select (${LEDGER}) || ' ' || pg_is_in_recovery()`;
      for (const { name, port } of computes.slice(1))
        await answers(`replica ${name} follows`, port, query, expected);
      return String(computes.map(({ name, port }) => `${name}:${port}`).sort());
    },
  },
  gateway: {
    async read({ server, branch }) {
      if (branch === null) return reportOf(server).gateways.length === 0 ? NONE : 'some';
      const query = `select (${LEDGER}) || ' at ' || inet_server_port()`;
      await answers(
        'the gateway leads to the primary',
        branch.gatewayPort,
        query,
        await valueOf(server, query),
      );
      return String(branch.gatewayPort);
    },
  },
  'sleep time': {
    isChangedByCommand: true,
    change({ site, server, branch }) {
      const { name } = primaryOf(reportOf(server));
      return site.on(branch, 'compute', 'set', name, '--suspend-after', `${3600 + site.next()}s`);
    },
    read({ server }) {
      const report = reportOf(server);
      const file = configFile(clusterLayout(report.directory).run, computeDaemonName(primaryOf(report).name));
      const { suspendAfterMs } = JSON.parse(readFileSync(file, 'utf8')) as { suspendAfterMs?: number | null };
      return Promise.resolve(String(suspendAfterMs ?? NONE));
    },
  },
};
