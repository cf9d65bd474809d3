/** Base backups as releases up to 0.5.2 wrote them. */
import { BaseWriter, type BaseSource } from '../../src/archive/base/base-writer.js';
import { writeManifest, type BaseManifest } from '../../src/archive/base/page-index.js';
import type { VolumeStore } from '../../src/archive/format/volume.js';

/** They did not count their blocks, and their source's parts could be as of another LSN than its rows. */
export async function writeOldBase(store: VolumeStore, source: BaseSource): Promise<BaseManifest> {
  return writeManifest(store, { ...(await new BaseWriter(store, source, null).write()), blocks: undefined });
}
