/**
 * The two bundles of the files that settings name. The sealed one has them all. The open one lacks private keys, and
 * serves a cluster that was restored from unencrypted backups, which do not have the secret.
 */
import { isDbError } from '../../base/errors.js';
import { packFiles, unpackFiles, unzipFiles, zipFiles } from './file-bundle.js';
import type { NamedFile } from './named-files.js';
import { NAMED_FILES, OPEN_FILES } from './volume-files.js';

type VolumeFile = { readonly name: string; readonly content: Buffer };

/** They are to be stored in this order: the sealed bundle counts as the sign that both are up to date. */
export async function packNamed(secret: Buffer, files: readonly NamedFile[]): Promise<VolumeFile[]> {
  return [
    { name: OPEN_FILES, content: await zipFiles(files.filter(({ isKey }) => !isKey)) },
    { name: NAMED_FILES, content: await packFiles(secret, NAMED_FILES, files) },
  ];
}

/** Returns the files of one of the volume's bundles; none if it has no such bundle. Throws VOLUME_SEALED. */
export async function openBundle(
  secret: Buffer,
  volume: readonly VolumeFile[],
  bundle: string,
): Promise<NamedFile[]> {
  const [sealed, open] = [bundle, OPEN_FILES].map((wanted) => volume.find(({ name }) => name === wanted));
  try {
    return sealed ? await unpackFiles(secret, bundle, sealed.content) : [];
  } catch (err) {
    if (bundle !== NAMED_FILES || !open || !isDbError(err, 'VOLUME_SEALED')) throw err;
    return unzipFiles(OPEN_FILES, open.content);
  }
}
