#!/usr/bin/env node
/**
 * Part of npm run build: writes the commit of these sources to dist/commit, which is packed with the program.
 * `aurora --version` and `aurora status` show it after the version.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';

const ROOT = path.dirname(import.meta.dirname);
const FILE = path.join(ROOT, 'dist', 'commit');
/** `git archive` puts the commit here (see .gitattributes). npm downloads such an archive for a GitHub address. */
const ARCHIVED = '$Format:%H$';

/** Returns null if git is missing or refuses. */
function git(...args) {
  const { status, stdout } = spawnSync('git', args, { cwd: ROOT, encoding: 'utf8' });
  return status === 0 ? stdout.trim() : null;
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

const found = commit();
if (found === null) rmSync(FILE, { force: true });
else writeFileSync(FILE, `${found}\n`);
