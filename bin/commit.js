#!/usr/bin/env node
/**
 * Part of npm run build: writes the commit of these sources to dist/commit, which is packed with the program.
 * `aurora --version` and `aurora status` show it after the version. Uncommitted changes of the program go to
 * dist/uncommitted.patch, which the laboratory records with its results.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';

const ROOT = path.dirname(import.meta.dirname);
const FILE = path.join(ROOT, 'dist', 'commit');
const PATCH = path.join(ROOT, 'dist', 'uncommitted.patch');
/** `git archive` puts the commit here (see .gitattributes). npm downloads such an archive for a GitHub address. */
const ARCHIVED = '$Format:%H$';

/** Returns null if git is missing or refuses. */
function git(...args) {
  const { status, stdout } = spawnSync('git', args, { cwd: ROOT, encoding: 'utf8', maxBuffer: Infinity });
  // With --no-index, status 1 means that the files differ.
  return status === (args.includes('--no-index') ? 1 : 0) ? stdout : null;
}

function commit() {
  if (/^[0-9a-f]+$/.test(ARCHIVED)) return ARCHIVED.slice(0, 8);
  // Without this check, git would answer for any repository that the sources were unpacked in.
  const head = existsSync(path.join(ROOT, '.git')) ? git('rev-parse', 'HEAD') : null;
  if (head === null) return null;
  // Some versions of npm rewrite the lock file when they install.
  const changes = git(
    '--no-optional-locks',
    'status',
    '--porcelain',
    '-uno',
    '--',
    '.',
    ':!package-lock.json',
  );
  return head.slice(0, 8) + (changes ? '.dirty' : '');
}

function patch() {
  if (!existsSync(path.join(ROOT, '.git'))) return '';
  const program = ['--', 'src', 'commands', 'lab', 'bin'];
  const diff = (...args) => git('--no-optional-locks', 'diff', '--no-color', '--no-ext-diff', ...args) ?? '';
  const added = (git('ls-files', '-z', '--others', '--exclude-standard', ...program) ?? '')
    .split('\0')
    .slice(0, -1);
  return diff('HEAD', ...program) + added.map((file) => diff('--no-index', '/dev/null', file)).join('');
}

const changed = patch();
if (changed === '') rmSync(PATCH, { force: true });
else writeFileSync(PATCH, changed);

const found = commit();
if (found === null) rmSync(FILE, { force: true });
else writeFileSync(FILE, `${found}\n`);
