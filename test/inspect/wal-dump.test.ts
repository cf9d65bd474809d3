// Printing WAL with a record that can be decoded but not described: the records before it are shown, then the
// error that names it. Also the descriptions of our own messages.
import assert from 'node:assert/strict';
import { isDbError } from '../../src/base/errors.js';
import { formatLsn, lsn, type Lsn } from '../../src/engine/lsn.js';
import { encodeBlocksMessage } from '../../src/engine/pages/effects/blocks.js';
import { encodeFileMessage } from '../../src/engine/pages/effects/files.js';
import type { WalSource } from '../../src/engine/wal/reader.js';
import { Rmgr, type WalRecord } from '../../src/engine/wal/types.js';
import { encodeLogicalMessage } from '../../src/engine/wal/writer.js';
import { dumpWal } from '../../src/inspect/wal/dump.js';
import { ownMessageText } from '../../src/inspect/wal/own-messages.js';
import { buildLog, IDENTITY } from '../engine/wal/log-builder.js';

describe('inspect wal', () => {
  const start = lsn(5 * 8192 + 40);
  const message = { mainData: encodeLogicalMessage({ prefix: 'p', content: Buffer.from('m') }) };
  const log = buildLog(start, [
    message,
    message,
    { rmid: Rmgr.Standby, info: 0x10, mainData: Buffer.from('short') },
    message,
  ]);
  const end = lsn(start + log.bytes.length);
  const source: WalSource = {
    segmentSize: IDENTITY.segmentSize,
    start,
    firstRecord: start,
    end,
    read: (begin: Lsn, to: Lsn) => log.bytes.subarray(begin - start, Math.min(to, end) - start),
  };

  it('describes our own messages, and leaves others with our prefixes to the usual form', async () => {
    const text = (prefix: string, content: Buffer): string | undefined => {
      const rec = { rmid: Rmgr.LogicalMessage, mainData: encodeLogicalMessage({ prefix, content }) };
      return ownMessageText(rec as WalRecord)?.replace(`non-transactional, prefix "${prefix}"; `, '');
    };
    const secret = Buffer.alloc(32);
    const block = (
      relNumber: number,
      fork: number,
      blkno: number,
      page: Buffer | null = Buffer.alloc(8192),
    ) => ({
      rel: { spcOid: 1663, dbOid: 5, relNumber },
      fork,
      blkno,
      page,
    });
    const blocks = [
      block(7, 1, 0),
      block(7, 1, 2),
      block(8, 0, 9, null),
      block(8, 3, 0),
      block(9, 1, 0),
      block(10, 1, 0),
    ];
    const payload = await encodeBlocksMessage(secret, blocks);
    assert.equal(
      text('aurora.blocks', payload),
      `rel 1663/5/7 fork fsm pages 2, rel 1663/5/8 fork main length 9, rel 1663/5/8 fork init pages 1, and 2 more (${payload.length} bytes)`,
    );
    // Larger than what the usual form shows of a payload.
    const file = encodeFileMessage(secret, 'pg_hba.conf', Buffer.alloc(5_000_000));
    assert.equal(text('aurora.file', file), 'file "pg_hba.conf" (5000000 bytes)');
    for (const prefix of ['aurora.blocks', 'aurora.file'])
      assert.equal(text(prefix, Buffer.alloc(99, 255)), undefined);
    assert.equal(text('other', payload), undefined);
  });

  for (const json of [false, true]) {
    it(`shows the records before one that it cannot describe, then the error${json ? ', as JSON too' : ''}`, async () => {
      let shown = '';
      const dump = dumpWal(
        { source, place: { kind: 'directory', dir: '' } },
        {
          matches: () => true,
          json,
          signal: new AbortController().signal,
          write: (text) => {
            shown += text;
            return Promise.resolve(true);
          },
          printNotice: () => undefined,
        },
      );
      const at = formatLsn(log.records[2]!.startLsn);
      await assert.rejects(
        dump,
        (err) => isDbError(err, 'WAL_BAD_RECORD') && err.message.includes(`WAL record at ${at} is too short`),
      );
      assert.equal(shown.trimEnd().split('\n').length, 2);
    });
  }
});
