/** The generated pages, docs/reference/REFERENCE.md and docs/reference/JSON.md, are those of the sources as they are. */
import assert from 'node:assert/strict';
import { spawnSync, type SpawnSyncReturns } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { succeeded } from '../helpers/fixture.js';

const ROOT = path.resolve(import.meta.dirname, '../..');
const PAGE = 'docs/reference/REFERENCE.md';

function check(root: string, script = 'bin/make-reference.js'): SpawnSyncReturns<string> {
  const args = [path.join(root, script), '--check'];
  return spawnSync(process.execPath, args, { encoding: 'utf8' });
}

/** The same sources, with another page. */
function copyWithPage(text: string): string {
  const root = mkdtempSync(path.join(os.tmpdir(), 'oa-reference-'));
  cpSync(path.join(ROOT, 'bin'), path.join(root, 'bin'), { recursive: true });
  cpSync(path.join(ROOT, 'package.json'), path.join(root, 'package.json'));
  for (const name of ['src', 'commands', 'lab', 'bench', 'node_modules'])
    symlinkSync(path.join(ROOT, name), path.join(root, name));
  mkdirSync(path.dirname(path.join(root, PAGE)), { recursive: true });
  writeFileSync(path.join(root, PAGE), text);
  return root;
}

describe('the reference', function () {
  this.timeout(120_000);

  it('is up to date with the sources', () => {
    succeeded(check(ROOT));
  });

  it('has the fields of --json as the types declare them', () => {
    succeeded(check(ROOT, 'bin/make-json-page.js'));
  });

  it('is reported when it is out of date, and left as it is', () => {
    const root = copyWithPage('# Reference\n');
    try {
      const { status, stderr } = check(root);
      assert.equal(stderr, `${PAGE} is out of date: run node bin/make-reference.js\n`);
      assert.equal(status, 1);
      assert.equal(readFileSync(path.join(root, PAGE), 'utf8'), '# Reference\n');
    } finally {
      rmSync(root, { recursive: true });
    }
  });

  it('has tables whose rows are as wide as their headers', () => {
    const rows = readFileSync(path.join(ROOT, PAGE), 'utf8').split('\n');
    let width = 0;
    let counted = 0;
    for (const [i, row] of rows.entries()) {
      if (!row.startsWith('|')) continue;
      const cells = row.split(/(?<!\\)\|/).length;
      if (!rows[i - 1]!.startsWith('|')) width = cells;
      assert.equal(cells, width, row);
      counted += 1;
    }
    assert.ok(counted > 300, `${counted} rows`);
  });
});
