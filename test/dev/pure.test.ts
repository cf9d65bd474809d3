/** The parts of `aurora dev` that need neither Git nor a cluster. */
import assert from 'node:assert/strict';
import { assertBranchName } from '../../src/cluster/branches/registry/names.js';
import { withVariable } from '../../src/dev/env-text.js';
import { branchNameOf, detachedHead } from '../../src/dev/names.js';
import { settled, undisputed, type Claim } from '../../src/dev/owners.js';
import { lastDetaching, originOf } from '../../src/dev/reflog.js';
import { titleOf } from '../../src/dev/steps.js';

describe('the name of a development branch', () => {
  it('is valid, and differs for each head', () => {
    const long = 'ü'.repeat(200);
    const texts = ['Main', 'ep-main', 'main@1', 'detached', 'a\u009b', 'a\u009c', `${long}1`, `${long}2`];
    const heads = [detachedHead(''), ...texts, ...texts.map(detachedHead)];
    const names = heads.map((head) => branchNameOf('git/', head));
    names.forEach(assertBranchName);
    assert.equal(new Set(names).size, heads.length);
  });
});

describe('the owner of a database', () => {
  const claim = (head: string, key: string, writtenFor = head): Claim => ({
    head,
    key,
    writtenFor,
    parent: 'main',
  });

  it('is the original, and not its copy, also after a rename', () => {
    const claims = [claim('c', 'A', 'a'), claim('b', 'A', 'a')];
    assert.deepEqual(settled(claims), [claims[0], { ...claims[1], key: null, parent: 'A' }]);
    assert.equal(undisputed([claim('a', 'A'), claim('b', 'A', 'a')], 'a'), null);
  });

  it('is the branch that has overwritten another, if that can be told', () => {
    assert.deepEqual(settled([claim('b', 'A', 'a'), claim('b', 'B')]), [claim('b', 'A', 'a')]);
    assert.equal(settled([claim('c', 'A', 'a'), claim('c', 'B', 'b')]).length, 2);
  });
});

describe('the origin of a Git branch', () => {
  it('is not taken from an earlier or later checkout', () => {
    const lines = [
      'HEAD@{300} checkout: moving from other to plain',
      'refs/heads/c@{220} Branch: renamed refs/heads/b to refs/heads/c',
      'refs/heads/c@{210} Branch: renamed refs/heads/a to refs/heads/b',
      'HEAD@{200} checkout: moving from base to a',
      'refs/heads/c@{200} branch: Created from HEAD',
      'refs/heads/plain@{150} branch: Created from HEAD',
      'refs/heads/named@{140} branch: Created from refs/heads/base^0',
      'HEAD@{100} checkout: moving from earlier to a',
    ];
    const origins = ['c', 'named', 'plain', 'unknown'].map((name) => originOf(lines, name)?.from);
    assert.deepEqual(origins, ['base', 'base', undefined, undefined]);
  });
});

describe('the time for which HEAD is detached', () => {
  it('lasts over checkouts of other commits, and ends with that of a Git branch', () => {
    const commit = 'a'.repeat(40);
    const first = [
      `HEAD@{2} checkout: moving from ${commit} to HEAD^`,
      'HEAD@{1} checkout: moving from main to HEAD',
    ];
    const again = [
      'HEAD@{3} checkout: moving from main to HEAD',
      `HEAD@{3} checkout: moving from ${commit} to main`,
    ];
    const created = [
      'HEAD@{3} checkout: moving from new to main',
      `HEAD@{3} checkout: moving from ${commit} to new`,
    ];
    const heir = { from: commit, seconds: 3, checkedOutIn: 'HEAD' };
    assert.equal(lastDetaching([...created, ...first], heir), lastDetaching(first));
    assert.notEqual(lastDetaching([...created, ...again, ...first], heir), lastDetaching(first));
  });
});

describe('the title of a command', () => {
  it('has its task, and no argument that could be a secret', () => {
    for (const [command, title] of [
      ['npm run migrate', 'npm run migrate'],
      ['bin/rails db:migrate', 'rails db:migrate'],
      ['python3 manage.py changepassword hunter', 'python3 manage.py changepassword ...'],
      ['npm run seed hunter', 'npm run seed ...'],
      ['./login hunter', 'login ...'],
      ['PGPASSWORD=hunter', 'a program'],
      ['make TOKEN=hunter', 'make ...'],
      ['node postgres://hunter', 'node ...'],
    ] as const)
      assert.equal(titleOf(command.split(' ')), title);
  });
});

describe('a file of variables', () => {
  it('changes only in the line of DATABASE_URL', () => {
    const others =
      '# DATABASE_URL=a\nTEST_DATABASE_URL=b\nDATABASE_URL_2=c\nKEY="x\nDATABASE_URL=d\n"\nB=`\nDATABASE_URL=e\n`\n';
    for (const [before, after] of [
      ['', 'DATABASE_URL=$1\n'],
      ['A=1', 'A=1\nDATABASE_URL=$1\n'],
      ['A=1\r\n', 'A=1\r\nDATABASE_URL=$1\r\n'],
      ['export DATABASE_URL="old"\r\nB=\xff', 'export DATABASE_URL=$1\r\n# DATABASE_URL="old"\r\nB=\xff'],
      ['DATABASE_URL=\nDATABASE_URL=ours\n', 'DATABASE_URL=$1\nDATABASE_URL=$1\n'],
      [others, `${others}DATABASE_URL=$1\n`],
    ] as const) {
      const written = new Set(['DATABASE_URL=ours']);
      assert.equal(withVariable(before, 'DATABASE_URL', '$1', written), after);
      assert.equal(withVariable(after, 'DATABASE_URL', '$1', written), after);
    }
  });

  it("keeps another host's URL as a comment, and the application's parameters", () => {
    const [remote, local] = [
      'postgres://u:pw@db.example.org/x?sslmode=require&schema=shop',
      'postgresql://127.0.0.1/app?sslmode=disable',
    ];
    const after = withVariable(`URL='${remote}'\n`, 'URL', local, new Set());
    assert.equal(after, `URL="${local}&schema=shop"\n# URL='${remote}'\n`);
    assert.equal(withVariable(after, 'URL', local, new Set()), after);
  });

  it('keeps each value that it has not written, however much that looks like its own', () => {
    const written = new Set<string>();
    const local = `postgresql://postgres:${'a'.repeat(36)}@127.0.0.1:1/app`;
    let text = withVariable('', 'V', 'first', written);
    for (const value of [local, 'two words', 'x # why', '"two\nlines"', 'first and more']) {
      text = withVariable(text.replace(/^V=.*/, `V=${value}`), 'V', 'first', written);
      assert.ok(text.startsWith(`V=first\n# V=${value.replace('\n', '\n# ')}\n`), text);
    }
    assert.equal(withVariable(text, 'V', 'second', written), text.replace('first', 'second'));
  });
});
