/** docs/research/FIRST-PAPER.md: its code is the example's, and its commands give the figures that it promises. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { chmodSync, existsSync, mkdirSync, readFileSync, symlinkSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { readResults } from '../../lab/results/results.js';
import { useDirectory } from '../helpers/fixture.js';

const ROOT = path.resolve(import.meta.dirname, '../..');
const PAGE = readFileSync(path.join(ROOT, 'docs/research/FIRST-PAPER.md'), 'utf8');
const blocks = (language: string): string[] =>
  [...PAGE.matchAll(new RegExp(`^\`\`\`${language}\\n([^]*?)^\`\`\``, 'gm'))].map((match) => match[1]!);
const unindented = (text: string): string => text.replaceAll(/^ +/gm, '');

describe('"Your first paper"', function () {
  this.timeout(300_000);
  const temp = useDirectory('for each test');

  it("shows the example's code", () => {
    const example = unindented(readFileSync(path.join(ROOT, 'examples/first-paper.mjs'), 'utf8'));
    assert.equal(blocks('js').length, 3);
    for (const code of blocks('js')) assert.ok(example.includes(unindented(code)), code);
  });

  it('runs in a project that has the package, and the policy saves round trips', async () => {
    chmodSync(temp.dir, 0o755);
    mkdirSync(temp.path('node_modules/.bin'), { recursive: true });
    symlinkSync(ROOT, temp.path('node_modules/openaurora'));
    symlinkSync(path.join(ROOT, 'bin/run.js'), temp.path('node_modules/.bin/aurora'));
    const script = blocks('sh')
      .join('')
      .replace('--quick', process.env['THOROUGH'] ? '$&' : '$& --rounds 1');
    const { stdout } = await promisify(execFile)('bash', ['-ec', script], { cwd: temp.dir });
    assert.match(stdout, /^series,x,median,low,high\r?\ndefault,2,1,/m);
    for (const [, file] of PAGE.matchAll(/`(first-paper-\d-column\.svg)`/g))
      assert.ok(existsSync(temp.path('results', file!)), file);
    const [usual, own] = readResults(temp.path('results')).experiments[0]!.points.map(
      ({ rounds }) => rounds[0]!['network'] as number,
    );
    assert.ok(
      usual! > 1.5 && own! < usual! / 2,
      `a read waits ${own} ms for the network, and ${usual} ms by default`,
    );
  });
});
