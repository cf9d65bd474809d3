// A record without the data of other blocks is a valid record that differs in nothing else.
import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { BatchBytes } from '../../../src/engine/pages/versions/pending-versions.js';
import {
  clearLinkAndChecksum,
  recordLength,
  withDataOf,
} from '../../../src/engine/pages/writing/stored-record.js';
import { decodeRecord } from '../../../src/engine/wal/decode.js';
import { encodeRecord } from '../../../src/engine/wal/writer.js';
import { arbitraryContent } from '../wal/log-builder.js';
import { START } from './written-log.js';

describe('a stored record', () => {
  it('is the record as it would be logged with the data of one block, but without link and checksum', async () => {
    // Never cleared, so that it grows in the middle of a copy now and then.
    const bytes = new BatchBytes();
    await fc.assert(
      fc.property(arbitraryContent, (content) => {
        const blocks = content.blocks!.filter(({ image }) => !image);
        const record = bytes.put(encodeRecord({ ...content, blocks, prevLsn: START }));
        clearLinkAndChecksum(bytes, record);
        blocks.forEach((kept, index) => {
          const at = withDataOf(bytes, record, blocks.length, content.mainData.length, index);
          const stored = bytes.view(at, recordLength(bytes, at));
          const trimmed = blocks.map((block) =>
            block === kept ? block : { ...block, data: Buffer.alloc(0) },
          );
          const expected = encodeRecord({ ...content, blocks: trimmed, prevLsn: START });
          assert.deepEqual(stored, expected.fill(0, 8, 16).fill(0, 20, 24));
          assert.deepEqual(decodeRecord(stored, START, START, { crc: false }).blocks[index]!.data, kept.data);
        });
      }),
      { seed: 42, numRuns: 400 },
    );
  });
});
