/** PostgreSQL's own programs as the judges of an upgrade from the oldest major version to the default one, or to a later PG_MAJOR. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import path from 'node:path';
import { promisify } from 'node:util';
import { MAJORS } from '../../src/engine/majors.js';
import type { TestCluster } from './cluster.js';
import { NEWER_MAJOR, testPostgres } from './major.js';
import { runStep, type SqlStep } from './sql-schema.js';

export const OLD = MAJORS[0]!.postgresMajor;
export const NEW = NEWER_MAJOR.postgresMajor;
export const UPGRADE = ['upgrade', '--to', String(NEW)];

type Server = Pick<TestCluster, 'socketDir' | 'port'>;

async function client(program: string, { socketDir, port }: Server, ...args: string[]): Promise<string> {
  const { bindir } = await testPostgres(NEWER_MAJOR);
  const address = ['-h', socketDir, '-p', String(port), '-U', 'postgres'];
  const { stdout } = await promisify(execFile)(path.join(bindir, program), [...address, ...args], {
    maxBuffer: 2 ** 28,
  });
  return stdout;
}

/** Runs the steps in a new database, "work". */
export async function loadSteps(cluster: TestCluster, steps: readonly SqlStep[]): Promise<void> {
  await cluster.sql('create database work');
  for (const database of ['template1', 'postgres', 'work'])
    await cluster.sql('create extension amcheck', database);
  for (const step of steps) {
    const session = await cluster.client(step.database ?? 'work');
    await runStep(session, step);
    await session.end();
  }
}

/** The lines of pg_dumpall, without its comments, which name the server's version. */
export async function dumpOf(server: Server): Promise<string[]> {
  const dump = await client('pg_dumpall', server, '--restrict-key=x');
  return dump.split('\n').filter((line) => !line.startsWith('--'));
}

/** Compares the dump, and has pg_amcheck check every database. */
export async function assertWhole(server: Server, dump: readonly string[]): Promise<void> {
  assert.deepEqual(await dumpOf(server), dump);
  assert.equal(await client('pg_amcheck', server, '--all', '--heapallindexed'), '');
}

export async function valueOn(server: Server, query: string, database = 'postgres'): Promise<string> {
  return (await client('psql', server, '-XAtq', '-d', database, '-c', query)).trim();
}

export async function majorOn(server: Server): Promise<number> {
  return Math.floor(Number(await valueOn(server, 'show server_version_num')) / 10_000);
}
