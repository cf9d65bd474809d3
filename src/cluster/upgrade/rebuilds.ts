/** The statements that a user must run after an upgrade. */
import { printable } from '../../base/printable.js';
import type { UpgradeCaution } from './cautions.js';

/** A paragraph for each database. An index is named once, even if there are several reasons to rebuild it. */
export function rebuildParagraphs(cautions: readonly UpgradeCaution[]): string[] {
  const indexes = new Map<string | null, Set<string>>();
  for (const { kind, database, objects } of cautions)
    if (kind === 'reindex') indexes.set(database, new Set([...(indexes.get(database) ?? []), ...objects]));
  return [...indexes].map(([database, names]) =>
    [
      `Searches can miss rows until you run this in database "${database}":`,
      ...[...names].map((name) => `  REINDEX INDEX CONCURRENTLY ${name};`),
    ]
      .map((line) => printable(line, '\n'))
      .join('\n'),
  );
}
