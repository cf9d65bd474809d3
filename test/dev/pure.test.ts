/** The parts of `aurora dev` that need neither Git nor a cluster. */
import assert from 'node:assert/strict';
import { assertBranchName } from '../../src/cluster/branches/registry/names.js';
import { withUrl } from '../../src/dev/env-text.js';
import { History } from '../../src/dev/history.js';
import { branchNameOf, type Head } from '../../src/dev/names.js';

describe('the name of a development branch', () => {
  const naming = { prefix: 'git/', mainFor: 'trunk' };

  it('is main only for the default branch', () => {
    const names = ['trunk', 'main', 'fix/#42'].map((gitBranch) => branchNameOf(naming, { gitBranch }));
    assert.deepEqual(names, ['main', 'git/main', 'git/fix/#42']);
  });

  it('is valid, and differs for each head', () => {
    const long = 'ü'.repeat(200);
    const texts = ['Main', 'ep-main', 'main@1', 'detached', 'a\u009b', 'a\u009c', `${long}1`, `${long}2`];
    const heads: Head[] = [
      { workTree: '' },
      ...texts.flatMap((text) => [{ gitBranch: text }, { workTree: text }]),
    ];
    const names = heads.map((head) => branchNameOf(naming, head));
    names.forEach(assertBranchName);
    assert.equal(new Set(names).size, heads.length);
  });
});

describe('the history of a Git branch', () => {
  const history = new History([
    'HEAD@{300} checkout: moving from other to plain',
    'refs/heads/c@{220} Branch: renamed refs/heads/b to refs/heads/c',
    'refs/heads/c@{210} Branch: renamed refs/heads/a to refs/heads/b',
    'HEAD@{200} checkout: moving from base to a',
    'refs/heads/c@{200} branch: Created from HEAD',
    'refs/heads/plain@{150} branch: Created from HEAD',
    'refs/heads/named@{140} branch: Created from refs/heads/base',
    'HEAD@{100} checkout: moving from earlier to a',
  ]);

  it('has its former names', () => assert.deepEqual(history.formerNames('c'), ['b', 'a']));

  it('has its origin, which no earlier or later checkout is taken for', () => {
    const origins = ['c', 'named', 'plain', 'unknown'].map((name) => history.origin(name));
    assert.deepEqual(origins, ['base', 'base', null, null]);
  });
});

describe('a file of variables', () => {
  it('changes only in the line of DATABASE_URL', () => {
    const others = '# DATABASE_URL=a\nTEST_DATABASE_URL=b\nDATABASE_URL_2=c\nKEY="x\nDATABASE_URL=d\n"\n';
    for (const [before, after] of [
      ['', 'DATABASE_URL=$&\n'],
      ['A=1', 'A=1\nDATABASE_URL=$&\n'],
      ['A=1\r\n', 'A=1\r\nDATABASE_URL=$&\r\n'],
      ['export DATABASE_URL="old"\r\nB=\xff', 'export DATABASE_URL=$&\r\nB=\xff'],
      ['DATABASE_URL=1\nDATABASE_URL=2\n', 'DATABASE_URL=$&\nDATABASE_URL=$&\n'],
      [others, `${others}DATABASE_URL=$&\n`],
    ] as const) {
      assert.equal(withUrl(before, '$&'), after);
      assert.equal(withUrl(after, '$&'), after);
    }
  });
});
