/** PostgreSQL's own initdb. */
import { spawn } from 'node:child_process';
import os from 'node:os';
import path from 'node:path';
import { DbError } from '../base/errors.js';
import { serverEnvironment } from '../base/daemon/environment.js';
import { credentials, type PgInstall } from './install.js';

/** Runs initdb. Throws CLUSTER_INITDB with its message. */
export function runInitdb(install: PgInstall, dataDir: string, args: readonly string[]): Promise<void> {
  return runStep(install, 'initdb', ['-D', dataDir, ...args], '');
}

/** Creates a database in single-user mode, as initdb makes its own. The name has no line break. Throws CLUSTER_INITDB. */
export function createFirstDatabase(install: PgInstall, dataDir: string, name: string): Promise<void> {
  const args = ['--single', '-F', '-c', 'exit_on_error=on', '-D', dataDir, 'template1'];
  return runStep(install, 'postgres', args, `CREATE DATABASE "${name.replaceAll('"', '""')}"\n`);
}

async function runStep(install: PgInstall, program: string, args: string[], input: string): Promise<void> {
  await new Promise<void>((resolve, reject) => {
    const child = spawn(path.join(install.bindir, program), args, {
      ...credentials(install),
      cwd: '/',
      env: { ...serverEnvironment(), HOME: os.tmpdir() },
    });
    let said = '';
    const keep = (chunk: Buffer): void => {
      said = (said + chunk.toString()).slice(-8192);
    };
    child.stdout.on('data', keep);
    child.stderr.on('data', keep);
    child.stdin.on('error', () => undefined).end(input); // a program that has ended says why
    child.on('error', reject);
    child.on('close', (code) => {
      if (code === 0) return resolve();
      const hint = /invalid locale (settings|name)/.test(said)
        ? 'That locale is not installed; "locale -a" lists those that are. To choose one, add for instance: --locale C.UTF-8'
        : undefined;
      reject(new DbError('CLUSTER_INITDB', `initdb failed: ${whyInitdbFailed(said)}`, { hint }));
    });
  });
}

/**
 * Extracts why initdb failed from the message of the server that it runs, which says more than initdb's own.
 * Omits the timestamp, and the name of the file, which no longer exists.
 */
function whyInitdbFailed(said: string): string {
  const lines = said.split('\n');
  const server = lines.flatMap((line) => /\] (?:LOG|ERROR|FATAL|DETAIL|HINT): +(.*)$/.exec(line)?.[1] ?? []);
  const settings = server.filter((line) => !/^configuration file ".*" contains errors$/.test(line));
  if (settings.length > 0) return settings.join('; ').replaceAll(/ in file "[^"]*" line \d+/g, '');
  return lines.filter((line) => /error|fatal|hint|could not|invalid/i.test(line)).join('\n') || said.trim();
}
