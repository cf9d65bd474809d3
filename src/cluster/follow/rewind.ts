/**
 * Makes main follow a server whose history has left its own: a branch at their last common point becomes main, in the
 * following mode. Nothing is copied, and the former main stays as a branch, with the transactions that the server lacks.
 */
import { forkBetween, timelineOf, type Timeline } from '../../engine/copies/timeline.js';
import { DbError } from '../../base/errors.js';
import { formatLsn, lsn, parseLsn } from '../../engine/lsn.js';
import { readCopy } from '../branches/copy-notice.js';
import { makeBranch } from '../branches/create/create.js';
import { MAIN } from '../branches/registry/registry.js';
import { openEmptyWriter } from '../computes/own-writer.js';
import type { Context } from '../operation/context.js';
import { Cluster } from '../records/cluster.js';
import { changeMain } from '../replace/change-main.js';
import { freeName } from '../restore/in-place.js';
import { finishReplacements, replaceVolume } from '../replace/replace-volume.js';
import { volumeMode } from '../status/mode.js';
import { withNodes } from '../connections/node-clients.js';

export interface Rewound {
  /** The last point in common. */
  readonly lsn: string;
  /** The branch that has the former main. */
  readonly keptAs: string;
}

/**
 * Null if main follows already, and has nothing that the source lacks. `store` stores the source. The caller holds
 * the lock for changes. Throws FOLLOW_DIVERGED, MOMENT_TOO_OLD, and as changeMain().
 */
export async function rewindMain(
  context: Context,
  theirs: Timeline,
  store: () => Promise<void>,
): Promise<Rewound | null> {
  const { root: home, timeoutMs, progress } = context;
  await finishReplacements(context);
  const { mode, commitLsn } = await volumeMode(home);
  const end = parseLsn(commitLsn);
  const { state, files } = await withNodes(home, 'rewind', (nodes) => readCopy(nodes, end));
  const own = timelineOf(state, files);
  const fork = forkBetween(own, theirs);
  if (mode === 'following' && (fork === null || fork >= end)) return null;
  // Otherwise the wrong cluster would lose its transactions.
  if (fork === null || (mode === 'primary' && theirs.id < own.id))
    throw new DbError(
      'FOLLOW_DIVERGED',
      `the source has not taken over from main: it is on timeline ${theirs.id}, and main on ${own.id}`,
      {
        reaction: 'usage',
        hint: 'Rewind the cluster that was replaced, and give the URL of the promoted one.',
      },
    );
  const at = lsn(Math.min(fork, end));
  const keptAs = freeName(home);
  const from = { name: MAIN, moment: { kind: 'lsn', lsn: at } } as const;
  const temporary = `rewinding-${keptAs}`;
  await replaceVolume(context, { identity: MAIN, temporary, isLocked: true }, async (journal) => {
    const wanted = { root: home, name: temporary, from, progress };
    const { branch: next, root } = await makeBranch(home, wanted);
    const prepare = async (): Promise<void> => {
      await Cluster.use(root, async (branch) => {
        const { name } = branch.manifest.computes[0]!;
        await (await openEmptyWriter(branch, { clientId: name, name }, 'demotion', timeoutMs)).close();
      });
      await store();
    };
    const following = { timeline: theirs.id, prepare };
    await changeMain(context, journal, { next, aside: keptAs, following });
  });
  return { lsn: formatLsn(at), keptAs };
}
