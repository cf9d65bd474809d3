/**
 * Settings that are refused: how they are found in settings
 * files, as PostgreSQL reads those, and what stands in for them.
 */
import assert from 'node:assert/strict';
import {
  FIXED_SETTINGS,
  refuseNewInFile,
  refusedInFile,
  refusedSetting,
  settingsIn,
} from '../../src/compute/postgres/refused-settings.js';
import { isDbError } from '../../src/base/errors.js';

const names = (text: string): string[] => refusedInFile(text).map(({ setting }) => setting.name);

describe('refused settings', () => {
  it('are archive_mode other than off, and io_method=io_uring', () => {
    for (const value of ['on', 'ALWAYS', 'true', '1'])
      assert.equal(refusedSetting({ name: 'Archive_Mode', value })?.name, 'archive_mode', value);
    for (const value of ['off', 'OFF', 'false', 'no', '0'])
      assert.equal(refusedSetting({ name: 'archive_mode', value }), null, value);
    assert.equal(refusedSetting({ name: 'io_method', value: 'io_uring' })?.instead, 'worker');
    assert.equal(refusedSetting({ name: 'io_method', value: 'sync' }), null);
    assert.equal(refusedSetting({ name: 'work_mem', value: 'on' }), null);
    assert.ok(FIXED_SETTINGS.has('archive_mode'));
  });

  it('are read from a file as PostgreSQL reads it', () => {
    const text = `
# archive_mode = on
a = 1 # one
  b 'it''s \\'so\\'' c
d='x # y'
e.f = '' `;
    assert.deepEqual(settingsIn(text), [
      { name: 'a', value: '1' },
      { name: 'b', value: "it's 'so'" },
      { name: 'd', value: 'x # y' },
      { name: 'e.f', value: '' },
    ]);
  });

  it('count only in the last line of a setting', () => {
    assert.deepEqual(names("archive_mode = on\nio_method='io_uring'\n"), ['archive_mode', 'io_method']);
    assert.deepEqual(names('archive_mode=on\narchive_mode=off\n'), []);
    assert.deepEqual(names("archive_mode off\nARCHIVE_MODE 'always'"), ['archive_mode']);
  });

  it('are ignored when stored already, and refused with a hint when new', () => {
    refuseNewInFile('archive_mode = on\nwork_mem = 8MB', 'archive_mode = on');
    assert.throws(
      () => refuseNewInFile('archive_mode = on', 'work_mem = 8MB'),
      (err) =>
        isDbError(err, 'COMPUTE_BAD_SETTINGS') &&
        /"archive_mode" cannot be "on"/.test(err.message) &&
        /pg_basebackup/.test(err.hint!),
    );
  });
});
