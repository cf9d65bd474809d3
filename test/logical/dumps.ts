/** Compares databases by the sorted output of pg_dump, so that none of the follower's code judges. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import path from 'node:path';
import { promisify } from 'node:util';
import { testPostgres } from '../helpers/major.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { DATABASE } from './source.js';

export interface Address {
  readonly host: string;
  readonly port: number;
  readonly user: string;
}

const OPTIONS = [
  '--no-publications',
  '--no-subscriptions',
  '--restrict-key=k',
  '--exclude-schema=aurora_follower_*',
];
/** What following has created at the source. */
const GUARD = /^(?:CREATE|ALTER) EVENT TRIGGER aurora_follower_[^;]*;/gm;
/** What an earlier pg_dump prints for each column of a server with the minor releases of November 2026. */
const COLUMN_VERSION = /^ALTER .* SET \(pg_attver=\d+\);$|, pg_attver=\d+|pg_attver=\d+, /gm;

const addressOf = ({ socketDir: host, port }: PlainPostgres): Address => ({ host, port, user: 'postgres' });

async function run(
  program: string,
  { host, port, user }: Address,
  args: string[],
  input?: string,
): Promise<string> {
  const file = path.join((await testPostgres()).bindir, program);
  const options = { maxBuffer: 2 ** 28, env: { PGTZ: 'UTC' } };
  const running = promisify(execFile)(file, ['-h', host, '-p', String(port), '-U', user, ...args], options);
  running.child.stdin!.end(input);
  return (await running).stdout.replace(COLUMN_VERSION, '');
}

/** Each row names its table, so that sorting cannot hide one that is in another. */
export async function sortedDump(address: Address): Promise<string[]> {
  const text = await run('pg_dump', address, [...OPTIONS, '--inserts', DATABASE]);
  return text
    .replace(GUARD, '')
    .split('\n')
    .filter((line) => line !== '' && !line.startsWith('--'))
    .sort();
}

/**
 * With `isRestored`, the source's dump is first restored into plain PostgreSQL of main's version. Versions print views
 * differently, and an expression may be printed differently once it has been read again.
 */
export async function dumpOfSource(server: PlainPostgres, { isRestored = false } = {}): Promise<string[]> {
  if (!isRestored) return sortedDump(addressOf(server));
  const script = (await run('pg_dump', addressOf(server), [...OPTIONS, DATABASE])).replace(GUARD, '');
  const roles = await server.sql(
    `select format('create role %I', rolname) as text from pg_roles where oid >= 16384`,
  );
  await using plain = await startPlainPostgres();
  for (const { text } of [...roles, { text: `create database ${DATABASE}` }]) await plain.sql(text as string);
  await run('psql', addressOf(plain), ['-Xq', '-v', 'ON_ERROR_STOP=1', DATABASE], script);
  return await sortedDump(addressOf(plain));
}

export function assertSameDump(found: readonly string[], expected: readonly string[]): void {
  const without = (lines: readonly string[], others: ReadonlySet<string>): string[] =>
    lines.filter((line) => !others.has(line)).slice(0, 10);
  const difference = { missing: without(expected, new Set(found)), extra: without(found, new Set(expected)) };
  assert.deepEqual(difference, { missing: [], extra: [] });
  assert.ok(
    found.join('\n') === expected.join('\n'),
    'a line is there more or less often than at the source',
  );
}
