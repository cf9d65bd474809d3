/** Each host picks a binding that it can load, and that can open its store. */
import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { isDbError } from '../../../src/engine/errors.js';
import type { Binding, BindingName } from '../../../src/engine/pages/rocksdb/binding.js';
import { chooseBinding, missingFlags } from '../../../src/engine/pages/rocksdb/choose.js';
import { scratchForEach } from './bindings.js';

describe('the choice of a binding', () => {
  const scratch = scratchForEach();
  /** The name of the binding that a host gets on which only `present` load. */
  const chosen = (present: BindingName[], wanted = ''): string => {
    const load = (name: BindingName): Binding => {
      if (!present.includes(name)) throw new Error('not here');
      return { name, open: () => Promise.reject(new Error('not opened here')) };
    };
    return chooseBinding(scratch.dir, wanted, load).name;
  };
  const says = (code: string, text: RegExp) => (err: unknown) =>
    isDbError(err, code) && text.test(err.message);

  it('is the first that loads, or the one that is asked for', () => {
    assert.equal(chosen(['nxtedition', 'harper']), 'nxtedition');
    assert.equal(chosen(['harper']), 'harper');
    assert.equal(chosen(['nxtedition', 'harper'], 'harper'), 'harper');
    assert.throws(() => chosen([]), says('INSTALL_NATIVE', /nxtedition: not here; harper: not here/));
    assert.throws(() => chosen(['harper'], 'other'), says('USAGE_BAD_OPTION', /AURORA_ROCKSDB is "other"/));
  });

  it('is harper or none for a store that harper has marked', () => {
    mkdirSync(scratch.dir);
    writeFileSync(path.join(scratch.dir, 'ROCKSDB-11'), '');
    assert.equal(chosen(['nxtedition', 'harper'], 'nxtedition'), 'harper');
    assert.throws(() => chosen(['nxtedition']), says('INSTALL_NATIVE', /was written by RocksDB 11/));
  });

  it('follows the flags of the processor, if they are known', () => {
    assert.deepEqual(missingFlags('model\t: 6\nflags\t\t: fpu sse2 avx\nbugs\t\t:\n'), ['avx2', 'bmi2']);
    assert.deepEqual(missingFlags('flags\t\t: fpu avx2 bmi2\n'), []);
    assert.deepEqual(missingFlags(''), []);
  });
});
