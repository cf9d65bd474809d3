/**
 * Commands that PostgreSQL's psql lacks: \aurora, the cluster on one screen; \lsn, the WAL position; \asof.
 */
import { tableOf } from '../print/types.js';
import { resultTable } from '../print/result.js';
import { execute } from '../queries/run.js';
import type { Session } from '../session.js';
import { fail, type SlashCommand, type SlashContext, type SlashResult } from '../slash.js';
import { errorMessage, isDbError } from '../../base/errors.js';
import type { ClusterState } from '../cluster-state.js';

async function runAurora({ session }: SlashContext): Promise<SlashResult> {
  if (!session.cluster) return showServer(session);
  let state: ClusterState;
  try {
    state = await session.cluster();
  } catch (err) {
    if (!isDbError(err)) throw err;
    return fail(session, `\\aurora: ${errorMessage(err)}`);
  }
  await showCluster(session, state);
  return (await showLsn(session)) ? 'done' : 'error';
}

/** Shows the facts that the connection alone gives, when there is no AURORA_HOME. */
async function showServer(session: Session): Promise<SlashResult> {
  if (!(await showLsn(session))) return 'error';
  session.say("Set AURORA_HOME to the cluster's directory to see its storage nodes and computes here.\n");
  return 'done';
}

async function showCluster(
  session: Session,
  { volume, placement, storage, computes, directory }: ClusterState,
): Promise<void> {
  const show = async (title: string, headers: string[], rows: (string | null)[][]): Promise<void> => {
    const cells = rows.map((row) => row.map((cell) => cell ?? ''));
    const table = tableOf(
      headers,
      headers.map((header) => (header === 'Port' ? 'r' : 'l')),
      cells,
    );
    await session.printTable({ ...table, title, defaultFooter: false });
  };
  await show(
    `Cluster in ${directory}`,
    [
      'Volume',
      placement ? 'Voters' : 'Copies',
      'Write quorum',
      'Read quorum',
      'Epoch',
      'Commit LSN',
      'Applied LSN',
    ],
    [
      [
        volume.id,
        String(volume.copies),
        String(volume.writeQuorum),
        String(volume.readQuorum),
        volume.epoch === null ? null : String(volume.epoch),
        volume.commitLsn,
        volume.appliedLsn,
      ],
    ],
  );
  if (placement) {
    const { copies, groups, groupsMoving, problem, hint } = placement;
    const row = [String(copies), String(groups), String(groupsMoving), problem && `${problem}\n${hint}`];
    await show('Pages', ['Copies', 'Groups', 'Moving', 'Problem'], [row]);
  }
  await show(
    'Storage nodes',
    ['Node', 'State', 'Address', 'Log to', 'Pages to', 'Problem'],
    storage.map((node) => [
      node.id,
      `${node.state}${node.voter === false ? ', learner' : ''}${node.member === 'page node' ? ', page node' : ''}`,
      `${node.host}:${node.port}`,
      node.scl,
      node.applied,
      node.problem,
    ]),
  );
  await show(
    'Computes',
    ['Name', 'Role', 'State', 'Host', 'Port', 'Commit LSN', 'Problem'],
    computes.map((compute) => [
      compute.name,
      compute.role,
      compute.state,
      compute.host,
      String(compute.port),
      compute.commitLsn,
      compute.problem,
    ]),
  );
}

/**
 * On a primary: how far the WAL is written, and how far a write quorum holds it, which the shipper reports as
 * a synchronous standby does. On a replica: how far it has been received and replayed.
 */
const LSN_QUERY = `SELECT CASE WHEN pg_catalog.pg_is_in_recovery() THEN 'replica' ELSE 'primary' END AS "Role",
  CASE WHEN pg_catalog.pg_is_in_recovery() THEN pg_catalog.pg_last_wal_receive_lsn() ELSE pg_catalog.pg_current_wal_insert_lsn() END AS "Log end",
  CASE WHEN pg_catalog.pg_is_in_recovery() THEN pg_catalog.pg_last_wal_replay_lsn()
    ELSE (SELECT pg_catalog.max(flush_lsn) FROM pg_catalog.pg_stat_replication WHERE application_name = 'aurora') END AS "Commit or replay LSN",
  CASE WHEN pg_catalog.pg_is_in_recovery() THEN pg_catalog.pg_last_xact_replay_timestamp() ELSE pg_catalog.now() END AS "As of"`;

async function showLsn(session: Session): Promise<boolean> {
  const result = await execute(session, LSN_QUERY);
  if (!result) return false;
  const table = resultTable(result.fields, result.rows, session.print);
  await session.printTable({ ...table, title: 'WAL positions', defaultFooter: false });
  return true;
}

/** \lsn shows it; \lsn NAME puts the commit (or replay) LSN, or else the end of the WAL, into a variable. */
async function runLsn(context: SlashContext): Promise<SlashResult> {
  const { session } = context;
  const variable = context.arg('normal', true);
  if (variable === null) return (await showLsn(session)) ? 'done' : 'error';
  const result = await execute(session, LSN_QUERY);
  if (!result) return 'error';
  const [, end, commit] = result.rows[0]!;
  return session.variables.set(variable, commit ?? end ?? '') ? 'done' : 'error';
}

function refuseAsOf(context: SlashContext): SlashResult {
  context.arg('line');
  context.session.error('\\asof: a session cannot change its point in time');
  context.session.hint('Start one with: aurora psql --as-of "10 minutes ago"');
  return 'error';
}

export const auroraCommands: Record<string, SlashCommand> = {
  aurora: { run: runAurora },
  lsn: { run: runLsn },
  asof: { run: refuseAsOf, skip: 'line' },
};
