/** The error of a read that no storage node has served, and whether waiting can help. */
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import { COPIES_MIN } from '../../engine/placement/placement.js';
import type { Holders } from './holders.js';

/** A node's answer to a read, or the loss of its connection. */
export interface Failure {
  readonly nodeId: string;
  readonly error: unknown;
}

const GONE = 'PAGE_GONE_BY_GC';
/** Errors that a node will repeat: the history is gone, the WAL cannot be replayed, or the backups lack a page. */
const LASTING = /^(PAGE_GONE_BY_GC$|INGEST_STOPPED$|PAGE_FETCH_FAILED$|REDO_|PAGE_BAD_)/;

const codeOf = ({ error }: Failure): string => (isDbError(error) ? error.code : '');
const isFinal = (failure: Failure): boolean => LASTING.test(codeOf(failure));

/** The error for data that all nodes have. `copies`: the number of voters. */
export function noneReadable(what: string, failures: readonly Failure[], copies: number): DbError {
  const last = failures.at(-1)?.error;
  // One node's answer is not enough while most are unavailable: they may have what it lacks.
  const isLasting = failures.length > copies / 2 && failures.every(isFinal);
  return new DbError(
    'NODE_NONE_READABLE',
    `no storage node could serve ${what}${last instanceof Error ? `: ${last.message}` : ': none is connected'}`,
    {
      cause: last,
      hint: 'Check the storage nodes with: aurora status',
      details: { codes: failures.map(codeOf), isLasting },
    },
  );
}

/**
 * The error for pages of one group. `failures` are those of its holders. The message says what to do, because
 * PostgreSQL shows no hint of ours.
 */
export function groupUnreadable(
  what: string,
  group: number,
  failures: readonly Failure[],
  known: Pick<Holders, 'of' | 'unknown'>,
): DbError {
  const asked = failures.map(({ nodeId }) => nodeId);
  const holders = [...new Set([...known.of(group), ...asked])];
  const suspected = holders.length < COPIES_MIN ? known.unknown : [];
  const away = [...holders, ...suspected].filter((nodeId) => !asked.includes(nodeId));
  const codes = failures.map(codeOf);
  const passing = failures.filter((failure) => !isFinal(failure));
  // A node that has copied the group lacks its older history, which only the one that is away may have.
  const isKnown = codes.includes(GONE) ? away.length === 0 : asked.length > away.length;
  const isLasting = failures.length > 0 && passing.length === 0 && isKnown;
  // isGone() and exports judge by the cause.
  const cause = (isLasting ? failures : passing).at(-1)?.error;
  const parts = [
    holders.length > 0
      ? `group ${group} is on ${nodesText(holders)}`
      : `no connected node holds group ${group}`,
    away.length > 0 &&
      `${nodesText(away)} cannot be reached: start ${away.length > 1 ? 'one of them' : 'it'}, or see "aurora status"`,
    failures.length > 0 && errorMessage(cause ?? failures.at(-1)!.error),
  ];
  return new DbError(
    'NODE_NONE_READABLE',
    `no storage node could serve ${what}: ${parts.filter(Boolean).join('; ')}`,
    {
      cause,
      hint: '"aurora inspect placement" shows which nodes hold each group, and "aurora status" what they need.',
      details: { codes, isLasting, group, holders },
    },
  );
}

function nodesText(nodeIds: readonly string[]): string {
  return `${nodeIds.length > 1 ? 'nodes' : 'node'} ${nodeIds.join(', ')}`;
}

/** Whether a read failed permanently, because the storage nodes no longer keep the history that it needs. */
export function isGone(err: unknown): err is DbError {
  return isDbError(err) && (err.code === GONE || (err.cause !== undefined && isGone(err.cause)));
}

/** Whether a read failed on every node, and on one of them with this code. */
export function answeredWith(err: unknown, code: string): boolean {
  const codes = isDbError(err, 'NODE_NONE_READABLE') ? err.details?.['codes'] : undefined;
  return Array.isArray(codes) && codes.includes(code);
}

/** Whether a read failed in a way that waiting cannot fix. */
export function isLasting(err: unknown): err is DbError {
  return isDbError(err, 'NODE_NONE_READABLE') && err.details?.['isLasting'] === true;
}

/** The error of a node that could not get a page from the backups of an instant restore, if that is the cause. */
export function fetchFailure(err: unknown): DbError | null {
  if (!isDbError(err)) return null;
  return err.code === 'PAGE_FETCH_FAILED' || err.code === 'PAGE_NOT_FETCHED' ? err : fetchFailure(err.cause);
}
