/**
 * The problems of a storage node, judged in one place from its status, so that /healthz, its metrics, its
 * gossip, `aurora status`, `storage status` and `top` all agree.
 */
import { formatLsn } from '../engine/lsn.js';
import type { NodeCondition } from '../engine/gossip/index.js';
import type { NodeStatus } from './node-status.js';

/** The worst first. */
export const PROBLEM_KINDS = [
  'log-unwritable',
  'disk-full',
  'stopping',
  'ingest-stopped',
  'store-refused',
  'log-damaged',
  'outside',
  'learner',
  'pages-rebuilt',
  'log-incomplete',
  'pages-disputed',
  'open-files',
  'certificate',
  'slow-disk',
  'policy',
] as const;
export type ProblemKind = (typeof PROBLEM_KINDS)[number];

export interface NodeProblem {
  readonly kind: ProblemKind;
  readonly text: string;
}

/**
 * ok: the node does all its work, perhaps slowly; degraded: it serves, but not fully; unavailable: it accepts
 * no WAL.
 */
export type NodeHealth = 'ok' | 'degraded' | 'unavailable';

const UNAVAILABLE: ReadonlySet<ProblemKind> = new Set(['log-unwritable', 'disk-full', 'stopping']);
/** Problems that are reported although the node does all its work. */
const WARNINGS: ReadonlySet<ProblemKind> = new Set(['open-files', 'certificate', 'slow-disk', 'policy']);
/** Share of the limit of open files from which the node warns. */
const FILES_NEAR = 0.6;
/** A healthy disk takes one to ten milliseconds, a busy one a few dozen. */
const SLOW_SYNC_SECONDS = 0.15;

const CERTIFICATE_NEAR_DAYS = 30;

type Judge = (status: NodeStatus) => string | null;

const JUDGES: Readonly<Record<ProblemKind, Judge>> = {
  // The problem of a full disk already includes this error.
  'log-unwritable': ({ writeError, disk }) =>
    writeError === null || disk.problem?.includes(writeError) ? null : `cannot write its WAL: ${writeError}`,
  'disk-full': ({ disk, state }) =>
    disk.problem === null && state !== 'disk-full'
      ? null
      : `disk full: ${disk.problem ?? 'free space is below the reserve'}; accepts no WAL, still serves reads`,
  policy: ({ policyErrors }) => policyErrors.join('; ') || null,
  stopping: ({ state }) => (state === 'draining' ? 'stopping' : null),
  'ingest-stopped': ({ ingestError: error }) =>
    error && `ingest stopped at ${formatLsn(error.lsn)}: ${error.message} (${error.code})`,
  'store-refused': ({ storeError }) =>
    storeError ? `cannot write pages, and keeps retrying: ${storeError}` : null,
  'log-damaged': ({ damaged: [first, ...more] }) =>
    first === undefined
      ? null
      : `WAL damaged at ${formatLsn(first.begin)} in ${first.file}${more.length > 0 ? `, and in ${more.length} more places` : ''}`,
  outside: ({ membership }) =>
    membership.state === 'outside' ? 'it is no longer a member of the volume: it can be stopped' : null,
  learner(status) {
    if (status.voter || status.membership.state === 'outside') return null;
    const isNew = status.membership.state === 'joining' && status.learnerReason === 'amnesia';
    const reason = isNew ? 'joining' : `learner: ${status.learnerReason ?? 'reason unknown'}`;
    const progress = rebuildText(status);
    return progress === null ? reason : `${reason}; ${progress}`;
  },
  'pages-rebuilt': (status) => (status.voter && status.rebuild ? `pages: ${rebuildText(status)}` : null),
  'log-incomplete': lostLogText,
  'pages-disputed': ({
    scrub: {
      disputed: [first],
    },
  }) =>
    first === undefined
      ? null
      : `${first.what} as of ${formatLsn(first.lsn)} differs between nodes ${first.nodes.join(', ')}, and no majority shows which is right`,
  'open-files': ({ metrics }) =>
    openFilesProblem(metrics['pageFiles'] ?? 0, metrics['openFilesLimit'] || Infinity),
  certificate({ certificateDays }) {
    const end = certificateEnd(certificateDays ?? Infinity);
    return end && `its certificate ${end}: replace it, or run "aurora cert renew" on its host`;
  },
  'slow-disk'({ metrics }) {
    const seconds = metrics['logSyncSeconds'] ?? 0;
    return seconds < SLOW_SYNC_SECONDS
      ? null
      : `slow disk: it takes ${Math.round(seconds * 1000)} ms to sync WAL`;
  },
};

/**
 * Returns the warning for a page store with `files` open files in a process that may have `limit`; else null.
 */
export function openFilesProblem(files: number, limit: number): string | null {
  return files < FILES_NEAR * limit
    ? null
    : `the page store has ${files} files open, of ${limit} that the process may have, and cannot write pages beyond that: raise that limit (ulimit -n, or LimitNOFILE of systemd) and restart the node`;
}

/** Describes the loss of WAL in last segments; null if there is none. */
export function lostLogText({ lacksLogIn = [] }: NodeStatus): string | null {
  if (lacksLogIn.length === 0) return null;
  const branches = lacksLogIn.length === 1 ? '1 branch' : `${lacksLogIn.length} branches`;
  return `has lost WAL of ${branches}, which a compute needs to start`;
}

/** Describes the expiry of a certificate with `days` left; null while it is far off. */
export function certificateEnd(days: number): string | null {
  if (days > CERTIFICATE_NEAR_DAYS) return null;
  if (days <= 0) return 'has expired';
  return days <= 1 ? 'expires within a day' : `expires within ${Math.ceil(days)} days`;
}

/** Returns all problems, the worst first. */
export function nodeProblems(status: NodeStatus): NodeProblem[] {
  return PROBLEM_KINDS.flatMap((kind) => {
    const text = JUDGES[kind](status);
    return text === null ? [] : [{ kind, text }];
  });
}

/** Returns why a node accepts no WAL, or null. */
export function walRefusal(status: NodeStatus): string | null {
  return [...UNAVAILABLE].map((kind) => JUDGES[kind](status)).find((text) => text !== null) ?? null;
}

export function nodeHealth(problems: readonly NodeProblem[]): NodeHealth {
  if (problems.every(({ kind }) => WARNINGS.has(kind))) return 'ok';
  return problems.some(({ kind }) => UNAVAILABLE.has(kind)) ? 'unavailable' : 'degraded';
}

/** Returns all problems in one line; null: there are none. */
export function problemText(status: NodeStatus): string | null {
  const problems = nodeProblems(status);
  return problems.length === 0 ? null : problems.map(({ text }) => text).join('; ');
}

/** Whether the node is a member without a vote in a spread cluster. In other clusters such a member is joining. */
export function isPageNode({ membership, placementVersion }: NodeStatus): boolean {
  return membership.state === 'joining' && placementVersion !== undefined;
}

/** A node's state in a table: `running`, `running, learner`, `running, degraded`. */
export function stateText(node: { state: string; voter: boolean | null; health: NodeHealth | null }): string {
  const { state, voter, health } = node;
  if (voter === false) return `${state}, learner`;
  return state === 'running' && health !== null && health !== 'ok' ? `${state}, ${health}` : state;
}

/**
 * Reduces the problems to one of gossip's conditions, which are few because they are part of its protocol.
 */
export function nodeCondition(problems: readonly NodeProblem[]): NodeCondition {
  const has = (...kinds: ProblemKind[]): boolean => problems.some(({ kind }) => kinds.includes(kind));
  if (has('disk-full')) return 'disk-full';
  return has('log-unwritable', 'ingest-stopped', 'store-refused', 'log-damaged', 'pages-rebuilt')
    ? 'damaged'
    : 'ok';
}

/** "copying pages from node 2 as of 0/4F21A8: 1200 of 51000 (2 %)". */
export function rebuildText({ rebuild }: Pick<NodeStatus, 'rebuild'>): string | null {
  if (!rebuild) return null;
  const { state, peer, lsn, pagesDone, pagesTotal, lastError } = rebuild;
  const percent = pagesTotal === 0 ? 0 : Math.floor((100 * pagesDone) / pagesTotal);
  const from = peer === '' ? '' : ` from node ${peer}`;
  if (state === 'copying')
    return `copying pages${from} as of ${formatLsn(lsn)}: ${pagesDone} of ${pagesTotal} (${percent} %)`;
  if (state === 'following')
    return `has its pages as of ${formatLsn(lsn)}; waiting for all WAL that it may have acknowledged, and to be registered with enough peers`;
  return `waiting for a peer to rebuild from${lastError === null ? '' : `: ${lastError}`}`;
}
