/** Chooses the policy of a store's page images from its options. */
import { DbError } from '../../../base/errors.js';
import { PolicyGuard } from '../../policies/guard.js';
import { DEFAULT_COALESCE, defaultImages } from '../../policies/images.js';
import type { CoalescePolicy, ImagesPolicy } from '../../policies/types.js';
import type { PageStoreOptions } from '../types.js';

export interface ImageRules {
  /** For the pages of relations. */
  readonly images: ImagesPolicy;
  /** For SLRU pages, and for the choice of pages that are kept in memory. */
  readonly coalesce: CoalescePolicy;
}

export function builtInImages(coalesce: CoalescePolicy = DEFAULT_COALESCE): ImagesPolicy {
  return defaultImages(
    'pageDeltas' in coalesce
      ? { kind: coalesce.kind, pageDeltas: coalesce.pageDeltas }
      : { kind: coalesce.kind },
  );
}

/** `guard`: a daemon's own policies. Throws USAGE_POLICY. */
export function imageRules(options: PageStoreOptions, guard?: PolicyGuard | null): ImageRules {
  const { coalesce = DEFAULT_COALESCE, images, replay } = options;
  const fallback = builtInImages(coalesce);
  const loaded = guard?.policy('images', fallback) ?? fallback;
  if ([loaded !== fallback, images, replay].filter(Boolean).length > 1)
    throw new DbError('USAGE_POLICY', 'there is more than one policy for page images', {
      hint: 'Give either a replay policy or an images policy.',
    });
  if (!images && !replay) {
    // A lazy store keeps no count of changes.
    return {
      images: loaded,
      coalesce: loaded !== fallback && coalesce.kind === 'lazy' ? DEFAULT_COALESCE : coalesce,
    };
  }
  const { onPolicyError: onError = (err: DbError): void => process.emitWarning(err) } = options;
  const own = new PolicyGuard({ images: images ?? { onChange: replay } }, ['images'], {
    source: 'the page store',
    onError,
  });
  if (images) return imageRules({ coalesce }, own);
  return { images: own.policy('images', fallback), coalesce: { ...DEFAULT_COALESCE, kind: 'background' } };
}
