/** All flags that take a time or a size read it in the same way. */
import assert from 'node:assert/strict';
import { baseEveryFlag, maxLagFlag, retentionFlag } from '../../src/cli/flags/backup-flags.js';
import { parseLifetime } from '../../src/cli/flags/branch-flags.js';
import { cacheSizeFlag, expiresFlag, suspendAfterFlag } from '../../src/cli/flags/flags.js';
import { historyFlags, placementFlags } from '../../src/cli/flags/storage-flags.js';

type Read = (text: string) => Promise<unknown>;
const readerOf =
  ({ parse }: { parse: (text: string, context: never, flag: never) => Promise<unknown> }): Read =>
  (text) =>
    parse(text, undefined as never, undefined as never);

async function check(
  flags: Record<string, Read>,
  valid: Record<string, number>,
  invalid: string[],
): Promise<void> {
  for (const [name, read] of Object.entries(flags)) {
    for (const [text, expected] of Object.entries(valid))
      assert.equal(await read(text), expected, `${name} ${text}`);
    for (const text of invalid) await assert.rejects(read(text), /^Error: invalid /, `${name} ${text}`);
  }
}

describe('the flags', () => {
  it('read a time with any unit, and refuse one without', async () => {
    const HOUR = 3_600_000;
    await check(
      {
        window: readerOf(historyFlags['history-window']),
        replace: readerOf(placementFlags['replace-after']),
        retention: readerOf(retentionFlag()),
        expires: readerOf(expiresFlag()),
        suspend: async (text) => ((await readerOf(suspendAfterFlag())(text)) as { ms: number }).ms,
        lifetime: async (text) => parseLifetime(text, new Date(0))!.getTime(),
      },
      {
        '3600s': HOUR,
        '90m': 1.5 * HOUR,
        '90min': 1.5 * HOUR,
        '1.5h': 1.5 * HOUR,
        ' 2 d ': 48 * HOUR,
        '2w': 336 * HOUR,
      },
      ['', '5', 'h', '0h', '-2h', '2H', '2y', '1e3s', '2h30m'],
    );
    assert.equal(await readerOf(historyFlags['history-window'])('30m'), HOUR / 2);
    await assert.rejects(readerOf(retentionFlag())('6m'), /invalid retention/);
  });

  it('read a size with or without its B', async () => {
    const GB = 1024 ** 3;
    await check(
      {
        history: readerOf(historyFlags['history-bytes']),
        cache: readerOf(cacheSizeFlag()),
        lag: readerOf(maxLagFlag()),
        base: readerOf(baseEveryFlag()),
      },
      {
        '20GB': 20 * GB,
        '20 G': 20 * GB,
        '2048MB': 2 * GB,
        '1TB': 1024 * GB,
        '2097152kB': 2 * GB,
        '2147483648B': 2 * GB,
      },
      ['', '5', 'GB', '-1GB', '20gb', '1.5GB'],
    );
  });
});
