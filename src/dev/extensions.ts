/** Makes sure that a database's PostgreSQL has the extensions that aurora-dev.json lists. */
import { existsSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { inSession } from '../cluster/computes/own-session.js';
import { sql } from '../cluster/computes/wire-sql.js';
import { defaultServer } from '../cluster/default-server.js';
import { primaryHere } from '../cluster/computes/here.js';
import { lastingDir } from '../postgres/caches.js';
import { isFetched, makeEnvironment } from '../postgres/conda.js';
import { postgresOf } from '../postgres/install.js';
import { condaTool } from '../postgres/machine.js';
import { DbError } from '../base/errors.js';
import { majorOf } from '../engine/majors.js';
import { CHOICES_FILE } from './choices.js';
import { requireAlone } from './locks.js';
import { extensionMark } from './programs.js';
import type { Project, Say } from './project.js';

/** The packages of the extensions that we can fetch. In those of PostgreSQL's makers, N is its major version. */
const PACKAGES = [
  { has: /^vector$/, conda: 'pgvector', apt: 'postgresql-N-pgvector', dnf: 'pgvector_N' },
  {
    has: /^(postgis|address_standardizer)/,
    conda: 'postgis',
    apt: 'postgresql-N-postgis-3',
    dnf: "'postgis3?_N'",
  },
];

/** Returns all the extensions that the server in `root` has, if any of `wanted` is missing; otherwise null. */
async function availableIfLacking(
  root: string,
  links: string,
  wanted: readonly string[],
): Promise<string[] | null> {
  if (wanted.every((name) => existsSync(extensionMark(links, name)))) return null;
  const rows = await inSession(defaultServer(root)!, null, (wire) =>
    sql(wire, 'select name from pg_available_extensions'),
  );
  const available = rows.map(([name]) => name!);
  if (!wanted.every((name) => available.includes(name))) return available;
  for (const name of wanted) writeFileSync(extensionMark(links, name), '');
  return null;
}

/**
 * Returns the programs of another PostgreSQL, which has them all; null: the present one has. Throws USAGE_DEV_FILE,
 * CLUSTER_POSTGRES_FETCH.
 */
export async function programsWith(
  wanted: readonly string[],
  { project, root, links }: { project: Project; root: string; links: string },
  say: Say,
): Promise<string | null> {
  const available = await availableIfLacking(root, links, wanted);
  if (!available) return null;
  const { volume } = primaryHere(root);
  const { postgresMajor } = majorOf(volume);
  const { bindir, runAs } = await postgresOf(volume);
  const tool = !project.source && isFetched(bindir) ? condaTool() : null;
  for (const name of wanted.filter((one) => !available.includes(one))) {
    const known = PACKAGES.find(({ has }) => has.test(name));
    const isThere = available.some((one) => known?.has.test(one));
    if (known && !isThere && tool !== null) continue;
    const how = `apt-get install ${known?.apt}; dnf install ${known?.dnf}; or conda-forge's ${known?.conda}`;
    throw new DbError(
      'USAGE_DEV_FILE',
      `the PostgreSQL in ${bindir} lacks extension "${name}", which ${CHOICES_FILE} lists`,
      {
        hint:
          known && !isThere
            ? isFetched(bindir) && !project.source
              ? 'Install micromamba, with which "aurora dev" then fetches it.'
              : `Install its package, with one of: ${how.replaceAll('N', String(postgresMajor))}`
            : `Use the name that CREATE EXTENSION takes, such as "vector" for pgvector, and install the extension's package for PostgreSQL ${postgresMajor}.`,
      },
    );
  }
  requireAlone(project);
  // Other Git branches may use what the present one has.
  const packages = PACKAGES.filter(({ has }) => [...wanted, ...available].some((name) => has.test(name)));
  const names = packages.map(({ conda }) => conda);
  say(
    `fetching PostgreSQL ${postgresMajor} with ${names.join(' and ')} from conda-forge, with ${path.basename(tool!)}`,
  );
  return makeEnvironment(tool!, await lastingDir(runAs), postgresMajor, names);
}
