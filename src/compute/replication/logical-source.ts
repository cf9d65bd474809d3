/** The private file that names the database which main follows by logical replication. It is on one host, and never in the volume. */
import path from 'node:path';
import type { Exclusions } from '../../engine/copies/logical-state.js';
import { orNull, TEXT } from '../../base/rules.js';
import { withFields } from '../../base/stored-json.js';
import { readPrivate, writePrivate } from './private-files.js';

export interface LogicalSource {
  /** The volume that follows it. */
  readonly volumeId: string;
  /** A connection string, with the password; null once nothing of ours is left there. */
  readonly connection: string | null;
  readonly isStopped: boolean;
  readonly systemId: string;
  readonly database: string;
  /** The name of the slot, and of all else that is created at the source. */
  readonly slot: string;
  readonly exclusions: Exclusions;
  /** The interval at which what replication does not carry is copied again. */
  readonly refreshMs: number;
}

const fileIn = (directory: string): string => path.join(directory, 'logical.json');

/** Null if this host has none. `directory`: ClusterLayout.follow. Throws USAGE_CONFIG. */
export async function readLogicalSource(directory: string | null): Promise<LogicalSource | null> {
  if (directory === null) return null;
  const schema = withFields({
    volumeId: TEXT,
    connection: orNull(TEXT),
    database: TEXT,
    slot: TEXT,
  });
  const hint = 'Remove it, start the cluster, and give the source again: aurora follow start --logical URL';
  return (await readPrivate<LogicalSource>(fileIn(directory), schema, hint)) ?? null;
}

/** Durably stores the source, or forgets it. */
export async function writeLogicalSource(directory: string, source: LogicalSource | null): Promise<void> {
  await writePrivate(fileIn(directory), source && JSON.stringify(source));
}

/** Forgets how to reach the source, and keeps the options for a later start. */
export async function disownLogicalSource(directory: string): Promise<void> {
  const source = await readLogicalSource(directory);
  if (source) await writeLogicalSource(directory, { ...source, connection: null, isStopped: true });
}
