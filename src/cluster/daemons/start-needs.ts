/** What a start needs besides its options: PostgreSQL's programs, and files that it can write. */
import path from 'node:path';
import { findPostgres, hasPostgres, postgresOf, type PgInstall } from '../../postgres/install.js';
import type { DbError } from '../../base/errors.js';
import { unwritableIn } from '../files/file-trouble.js';
import type { ClusterLayout } from '../directory/layout.js';
import type { Say } from '../operation/operation.js';
import { Cluster } from '../records/cluster.js';
import type { Manifest, VolumeInfo } from '../records/manifest.js';
import { assertOwner } from '../directory/owner.js';

/** From a node's directory down to the files of a branch's stores. */
const NODE_DEPTH = 4;

/** Returns the programs in a directory that the user has named for this volume. Throws as findPostgres(). */
export function namedPrograms({ postgresMajor, runAs }: VolumeInfo, bindir: string): Promise<PgInstall> {
  return findPostgres({ postgresMajor, bindir, user: runAs ?? undefined });
}

/** Throws CLUSTER_DENIED, and as findPostgres(). */
export function storeBindir(root: string, bindir: string): Promise<void> {
  return Cluster.use(root, async ({ layout, manifest: { volume, cluster } }) => {
    assertOwner(layout);
    await namedPrograms(volume, bindir);
    cluster.setBindir(volume, path.resolve(bindir));
  });
}

/** Says which programs take the place of those that were named and are gone. Throws as postgresOf() if none do. */
export async function warnOfMovedPrograms(volume: VolumeInfo, say: Say): Promise<void> {
  const { pgBindir } = volume;
  if (pgBindir === null || hasPostgres(pgBindir)) return;
  const { bindir, version } = await postgresOf(volume);
  say(
    `warning: PostgreSQL is no longer in ${pgBindir}, so ${version} in ${bindir} is used. Choose one for good with: aurora restart --pg-bindir DIR`,
  );
}

/** Returns an error for a file that keeps this directory's daemons from starting; null if there is none. */
export function unwritableForStart(
  layout: ClusterLayout,
  { volume, computes, storageNodes }: Manifest,
): DbError | null {
  const places = [
    layout.run,
    path.join(layout.root, 'log'),
    volume.socketDir,
    ...computes.map(({ dir }) => dir),
  ];
  const ofNodes = storageNodes.flatMap(({ dir }) =>
    dir === ''
      ? []
      : (unwritableIn(layout, path.dirname(dir), 0) ?? unwritableIn(layout, `${dir}/`, NODE_DEPTH) ?? []),
  );
  return (
    [layout.root, layout.manifest].map((file) => unwritableIn(layout, file, 0)).find(Boolean) ??
    places.map((directory) => unwritableIn(layout, directory, 1)).find(Boolean) ??
    // The cluster can do without some of its nodes.
    (ofNodes.length > volume.copies - volume.writeQuorum ? ofNodes[0]! : null)
  );
}
