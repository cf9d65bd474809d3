/**
 * Links in the documents lead to files and headings that exist, as do the pages that sources name. The man pages
 * are those of the commands as they are.
 */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { succeeded } from '../helpers/fixture.js';

const ROOT = path.resolve(path.dirname(fileURLToPath(import.meta.url)), '../..');
const FILES = ['docs', 'src', 'commands', 'lab', 'bench', 'bin', 'templates', 'examples', 'test'].flatMap(
  (directory) =>
    readdirSync(path.join(ROOT, directory), { recursive: true, encoding: 'utf8' })
      .map((name) => `${directory}/${name}`)
      .filter((name) => !name.includes('node_modules')),
);
const DOCUMENTS = [
  'README.md',
  'CHANGELOG.md',
  'SECURITY.md',
  ...FILES.filter((name) => name.endsWith('.md')),
];
const SOURCES = FILES.filter((name) => /\.(tsx?|m?js|[ch]|sh|service|yaml|conf)$|\/Dockerfile$/.test(name));

const read = (file: string): string => readFileSync(path.join(ROOT, file), 'utf8');
const prose = (document: string): string => read(document).replace(/```[\s\S]*?```/g, '');

/** The anchors that GitHub gives to a document's headings. */
function anchorsOf(document: string): string[] {
  return [...prose(document).matchAll(/^#+ (.+)$/gm)].map(([, heading]) =>
    heading!
      .toLowerCase()
      .replace(/[^\p{L}\p{N}_ -]/gu, '')
      .replaceAll(' ', '-'),
  );
}

/** A page of one line only points to the page that has replaced it. */
const isSignpost = (file: string): boolean => file.endsWith('.md') && !read(file).trim().includes('\n');

/** Whether `target`, a path from the root with or without an anchor, exists and is more than a signpost. */
function resolves(target: string): boolean {
  const [file, anchor] = target.split('#') as [string, string?];
  if (!existsSync(path.join(ROOT, file)) || isSignpost(file)) return false;
  return anchor === undefined || anchorsOf(file).includes(anchor);
}

describe('documents', () => {
  for (const document of DOCUMENTS) {
    it(`links of ${document} resolve`, () => {
      const targets = [...prose(document).matchAll(/\]\(([^)\s]+)\)/g)].map((match) => match[1]!);
      const local = targets.filter((target) => !/^https?:/.test(target));
      if (document === 'docs/ARCHITECTURE.md') assert.ok(local.length > 40, 'the walks go through the code');
      const fromRoot = (target: string): string =>
        target.startsWith('#') ? document + target : path.join(path.dirname(document), target);
      assert.deepEqual(
        local.filter((target) => !resolves(fromRoot(target))),
        [],
      );
    });
  }

  it('are all listed on the start page, or in ARCHITECTURE', () => {
    const unlisted = DOCUMENTS.filter((file) => {
      const index = file.startsWith('docs/architecture/') ? 'docs/ARCHITECTURE.md' : 'docs/README.md';
      return (
        file.startsWith('docs/') &&
        file !== index &&
        !read(index).includes(`](${path.relative('docs', file)})`)
      );
    });
    assert.deepEqual(unlisted, []);
  });

  it('exist where sources, messages and templates name them', () => {
    const named = SOURCES.flatMap((file) =>
      [...read(file).matchAll(/\bdocs\/[\w/-]+\.md(?:#[\w-]+)?/g)].map(([target]) => ({ file, target })),
    );
    assert.ok(named.length > 10, 'names of pages are found');
    assert.deepEqual(
      named.filter(({ target }) => !resolves(target)),
      [],
    );
  });
});

describe('man pages', function () {
  this.timeout(60_000);

  it('are up to date with the commands', () => {
    succeeded(
      spawnSync(process.execPath, [path.join(ROOT, 'bin/make-man.js'), '--check'], {
        encoding: 'utf8',
      }),
    );
  });

  it('render without a warning', function () {
    if (spawnSync('groff', ['--version']).error) this.skip();
    const dir = path.join(ROOT, 'man');
    const pages = readdirSync(dir);
    assert.ok(pages.length > 10);
    for (const name of pages) {
      // Without grotty's bold and underline, which overstrike.
      const args = ['-man', '-Tutf8', '-P-cbou', '-ww', path.join(dir, name)];
      const { status, stdout, stderr } = spawnSync('groff', args, { encoding: 'utf8' });
      assert.equal(status, 0, name);
      assert.equal(stderr, '', name);
      assert.match(stdout, /^SYNOPSIS$[\s\S]*^DESCRIPTION$/m, name);
    }
  });
});
