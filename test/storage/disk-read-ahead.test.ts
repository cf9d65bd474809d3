/** The add-on by which a node gives the kernel its advice, since a failure to load it would cost only speed. */
import assert from 'node:assert/strict';
import { usableProgram } from '../../src/net/native-program.js';
import { ADVICE_ADDON } from '../../src/storage/volume/pages/prefetch/disk-read-ahead.js';
import { useDirectory } from '../helpers/fixture.js';

describe('the add-on for read-ahead', () => {
  const temp = useDirectory('for each test');

  it('loads in this Node.js, and ignores a descriptor that has been closed', async () => {
    const addon: { exports: unknown } = { exports: {} };
    process.dlopen(addon, await usableProgram(ADVICE_ADDON, temp.dir));
    assert.equal((addon.exports as (fd: number, isOn: boolean) => unknown)(1_000_000, true), undefined);
  });
});
