/** Makes a primary read-only for applications from its first moment, if its volume follows a database by logical replication. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { firstLogicalState, logicalStateOf, type LogicalState } from '../../engine/copies/logical-state.js';
import type { DataDirFrame } from '../../engine/pages/types.js';
import type { ComputeConfig } from '../config.js';
import { readOnlyMarker, type RunDirs } from '../dirs.js';
import { readLogicalSource } from '../replication/logical-source.js';

/** It takes a file of its own, so that the loss of the marker cannot have this effect. */
export async function allowWrites({ data }: RunDirs): Promise<void> {
  await fs.writeFile(path.join(path.dirname(data), 'writable'), '');
}

/** Returns the state that the daemon must act on; null for an ordinary volume. */
export async function markIfFollowing(
  { volumeId, followDir, ofBranch }: ComputeConfig,
  dirs: RunDirs,
  files: DataDirFrame['files'],
): Promise<LogicalState | null> {
  let state = logicalStateOf(files);
  if (state === null && !ofBranch) {
    const source = await readLogicalSource(followDir);
    if (source?.volumeId === volumeId) state = firstLogicalState(source);
  }
  if (state?.volumeId === volumeId) await fs.writeFile(readOnlyMarker(dirs), '');
  return state?.isReleased ? null : state;
}
