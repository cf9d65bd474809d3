/** Collects what a data directory needs besides its pages and its control state, as of one LSN. */
import { readForeignLsn, readLsn, type Lsn } from '../lsn.js';
import type { StoreParts } from './parts.js';
import { FactClass, nameOfId } from './rows/facts.js';
import type { PackedManifest } from './types.js';

/**
 * Reads the manifest in steps, since there may be many relations; see RelationList.listInSteps(). With
 * `applied` null the relations are left out.
 */
export function* readManifest(
  parts: StoreParts,
  at: Lsn,
  applied: (() => Lsn) | null,
): Generator<void, PackedManifest> {
  const relations = applied === null ? Buffer.alloc(0) : yield* parts.relations.listInSteps(at, applied);
  const list = (factClass: number) => parts.facts.listInSteps(factClass, at);
  return {
    lsn: at,
    relations,
    databases: (yield* list(FactClass.database)).map(({ id }) => ({
      dbOid: id.readUInt32BE(0),
      spcOid: id.readUInt32BE(4),
    })),
    tablespaces: (yield* list(FactClass.tablespace)).map(({ id }) => id.readUInt32BE(0)),
    relmaps: (yield* list(FactClass.relmap)).map(({ id, data }) => ({
      spcOid: id.readUInt32BE(0),
      dbOid: id.readUInt32BE(4),
      data,
    })),
    slrus: parts.facts.allSlruPages(at),
    twoPhase: (yield* list(FactClass.twoPhase)).map(({ data }) => ({
      fullXid: readLsn(data, 0),
      data: data.subarray(8),
    })),
    origins: (yield* list(FactClass.origin)).map(({ id, data }) => ({
      id: id.readUInt32BE(0),
      remoteLsn: readForeignLsn(data, 0),
    })),
    files: (yield* list(FactClass.file)).map(({ id, data }) => ({ name: nameOfId(id), content: data })),
  };
}
