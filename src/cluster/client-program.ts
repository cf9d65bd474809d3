/** Finds PostgreSQL's client programs, such as pg_dump, for a cluster. */
import path from 'node:path';
import { defaultMajor, findPostgres, postgresOf } from '../postgres/install.js';
import { installAdvice, isProgram } from '../postgres/machine.js';
import { lastInstall } from '../compute/run/tried-postgres.js';
import { DbError } from '../base/errors.js';
import { Cluster } from './records/cluster.js';

/**
 * Finds the program in the cluster's PostgreSQL installation, or else in one of the default version. `postgresMajor`
 * chooses another of the cluster's installations. Throws CLUSTER_NO_PROGRAM, and what findPostgres throws.
 */
export async function findProgram(
  name: string,
  home: string | undefined,
  postgresMajor?: number,
): Promise<string> {
  let volume = home === undefined ? null : Cluster.use(home, ({ manifest }) => manifest.volume);
  if (volume && postgresMajor !== undefined)
    volume = { ...volume, postgresMajor, pgBindir: volume.pgBindirs?.[postgresMajor] ?? null };
  const progress = (line: string): void => void process.stderr.write(`${line}\n`);
  const { bindir } = volume
    ? (lastInstall(volume) ?? (await postgresOf(volume, { progress })))
    : await findPostgres({ postgresMajor: (await defaultMajor()).postgresMajor, progress });
  if (isProgram(path.join(bindir, name))) return path.join(bindir, name);
  throw new DbError('CLUSTER_NO_PROGRAM', `the PostgreSQL in ${bindir} has no ${name}`, {
    hint: `Install one with its client programs. ${installAdvice({ postgres: true })}`,
  });
}
