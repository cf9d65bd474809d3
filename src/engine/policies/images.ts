/** The built-in policies of page images, one for each kind of CoalescePolicy. */
import { DbError } from '../../base/errors.js';
import { checkCount, refuseOthers } from './parameters.js';
import type { CoalescePolicy, ImagesPolicy, ImageTime } from './types.js';

export const DEFAULT_COALESCE = {
  kind: 'demand',
  pageDeltas: 32,
  slruDeltas: 128,
} as const satisfies CoalescePolicy;

/** A chain of this weight is heavy (pages/versions/chain-weights.ts). At twice as much its image cannot wait. */
export const HEAVY = 32;

/**
 * An image that is due waits for idle time until there are this many times as many deltas. So under load a hot page
 * gets one image where it would have got that many. On demand it is more, because a bulk statement adds a few hundred
 * deltas to a page and then moves on.
 */
export const OVERDUE = { eager: 1, background: 8, demand: 32, lazy: Infinity } as const;

export interface ImagesParameters {
  /** Default: demand. */
  readonly kind?: CoalescePolicy['kind'];
  /** Default 32. */
  readonly pageDeltas?: number;
}

const later = (): ImageTime => 'later';

/**
 * On demand, a page gets an image only after a read, or when its chain is heavy: the compute that changed it usually
 * still has it, and a read goes to only one of the nodes.
 */
export function defaultImages({
  kind = DEFAULT_COALESCE.kind,
  pageDeltas = DEFAULT_COALESCE.pageDeltas,
  ...others
}: ImagesParameters = {}): Required<ImagesPolicy> {
  refuseOthers('defaultImages', others, 'kind, pageDeltas');
  checkCount('defaultImages', 'pageDeltas', pageDeltas, 1, Number.MAX_SAFE_INTEGER);
  if (!Object.hasOwn(OVERDUE, kind))
    throw new DbError(
      'USAGE_POLICY',
      `"kind" of defaultImages must be one of ${Object.keys(OVERDUE).join(', ')}`,
    );
  const due = kind === 'eager' ? 1 : pageDeltas;
  const overdue = due * OVERDUE[kind];
  const idle = kind === 'background' ? due : Infinity;
  const onChange: ImagesPolicy['onChange'] = ({ changes }) =>
    changes === overdue ? 'now' : changes === idle ? 'idle' : 'later';
  if (kind !== 'demand') return { onChange, onRead: later, onHeavy: later };
  return {
    onChange,
    onRead: ({ deltas }) => (deltas >= pageDeltas ? 'idle' : 'later'),
    onHeavy: ({ weight }) => (weight >= 2 * HEAVY ? 'now' : 'idle'),
  };
}
