/** Paths in a data directory, and the relations and SLRUs that they stand for. */
import { DbError } from '../../base/errors.js';
import { MAJORS } from '../../engine/majors.js';
import { RELSEG_SIZE } from '../../engine/page/constants.js';
import { ForkNumber, type RelFileLocator } from '../../engine/wal/types.js';
import {
  SLRU_DIRECTORY,
  SLRU_PAGES_PER_SEGMENT,
  SLRU_SEGMENT_NAME,
  type SlruName,
} from '../../engine/page/slru.js';
import { DEFAULT_TABLESPACE, GLOBAL_TABLESPACE } from '../../engine/wal/relation-path.js';

/**
 * The contents of a file of the data directory, in the volume's terms. `firstBlock` is the block (or SLRU
 * page) at its byte 0.
 */
export type FileContents = Readonly<
  | { kind: 'relation'; rel: Readonly<RelFileLocator>; fork: number; firstBlock: number }
  | { kind: 'slru'; slru: SlruName; firstBlock: number }
>;

const VERSIONS = MAJORS.map(({ postgresMajor, catalogVersion }) => `${postgresMajor}_${catalogVersion}`).join(
  '|',
);
const RELATION = new RegExp(
  `^(?:global|base/(?<db>\\d+)|pg_tblspc/(?<spc>\\d+)/PG_(?:${VERSIONS})/(?<spcDb>\\d+))/(?<rel>\\d+)(?:_(?<fork>fsm|vm|init))?(?:\\.(?<seg>\\d+))?$`,
);
const SLRU = /^(?<dir>pg_xact|pg_multixact\/offsets|pg_multixact\/members|pg_commit_ts)\/(?<seg>\w+)$/;

/** Every layer of a page read parses its path, so recent results are kept. */
const parsed = new Map<string, FileContents>();
const PARSED_MAX = 1024;

/**
 * Reads a path relative to the data directory. Throws COMPUTE_BAD_PATH for anything that is not a page file.
 */
export function parseDataPath(relPath: string): FileContents {
  let contents = parsed.get(relPath);
  if (contents) return contents;
  if (parsed.size === PARSED_MAX) parsed.clear();
  parsed.set(relPath, (contents = parse(relPath)));
  return contents;
}

function parse(relPath: string): FileContents {
  const relation = RELATION.exec(relPath)?.groups;
  if (relation) {
    const spcOid = relation['spc']
      ? Number(relation['spc'])
      : relation['db']
        ? DEFAULT_TABLESPACE
        : GLOBAL_TABLESPACE;
    const rel = {
      spcOid,
      dbOid: Number(relation['db'] ?? relation['spcDb'] ?? 0),
      relNumber: Number(relation['rel']),
    };
    const fork = relation['fork'] ? ForkNumber[relation['fork'] as keyof typeof ForkNumber] : ForkNumber.main;
    return { kind: 'relation', rel, fork, firstBlock: Number(relation['seg'] ?? 0) * RELSEG_SIZE };
  }
  const slru = SLRU.exec(relPath)?.groups;
  if (slru && SLRU_SEGMENT_NAME.test(slru['seg']!)) {
    const name = (Object.keys(SLRU_DIRECTORY) as SlruName[]).find(
      (key) => SLRU_DIRECTORY[key] === slru['dir'],
    )!;
    return { kind: 'slru', slru: name, firstBlock: parseInt(slru['seg']!, 16) * SLRU_PAGES_PER_SEGMENT };
  }
  throw new DbError('COMPUTE_BAD_PATH', `not a relation or SLRU file of a data directory: "${relPath}"`);
}
