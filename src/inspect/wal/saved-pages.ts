/** `inspect wal --save-fullpage`: the page images of records as files, named as pg_waldump names them. */
import fs from 'node:fs';
import path from 'node:path';
import { DbError, failureMessage } from '../../base/errors.js';
import { restoreImage } from '../../engine/wal/compression.js';
import { forkName } from '../../engine/wal/relation-path.js';
import type { WalRecord } from '../../engine/wal/types.js';

export type SavePages = (rec: WalRecord, timeline: number) => void;

const hex = (value: number): string => value.toString(16).toUpperCase().padStart(8, '0');

/** Creates the directory, which may exist if it is empty. This and the result throw USAGE_PATH. */
export function pageSaver(directory: string): SavePages {
  writing(() => {
    fs.mkdirSync(directory, { recursive: true, mode: 0o700 });
    if (fs.readdirSync(directory).length > 0)
      throw new Error(`directory "${directory}" exists but is not empty`);
  });
  return ({ startLsn, blocks }, timeline) => {
    for (const block of blocks) {
      if (!block.hasImage) continue;
      const place = [timeline, Math.floor(startLsn / 2 ** 32), startLsn % 2 ** 32].map(hex).join('-');
      const name = [place, block.spcOid, block.dbOid, block.relNumber, block.blkno].join('.');
      const page = restoreImage(block, startLsn);
      writing(() => fs.writeFileSync(path.join(directory, `${name}_${forkName(block.fork)}`), page));
    }
  };
}

function writing(work: () => void): void {
  try {
    work();
  } catch (cause) {
    throw new DbError('USAGE_PATH', `could not save page images: ${failureMessage(cause)}`, { cause });
  }
}
