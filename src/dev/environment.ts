/** What a command gets from `aurora dev`: its variables, and a database that stays awake. */
import { spawn } from 'node:child_process';
import path from 'node:path';
import { primaryHere } from '../cluster/computes/here.js';
import { PLACEHOLDER, type Choices, type Variable } from './choices.js';
import { markOf, type DevDatabase, type Ready } from './database.js';
import { clusterOf } from './project.js';

const valuesOf = ({ url, connection }: DevDatabase): Record<Variable, string> => ({
  DATABASE_URL: url,
  PGHOST: connection.host,
  PGPORT: String(connection.port),
  PGUSER: connection.role,
  PGPASSWORD: connection.password ?? '',
  PGDATABASE: connection.database,
});

/** DATABASE_URL, and the variables that aurora-dev.json adds. */
export function chosenVariables(database: DevDatabase, { variables = {} }: Choices): Record<string, string> {
  const values = valuesOf(database);
  const added = Object.entries(variables).map(([name, text]) => {
    const part = (_: string, of: Variable): string =>
      text.includes('://') && !['DATABASE_URL', 'PGHOST'].includes(of)
        ? encodeURIComponent(values[of])
        : values[of];
    return [name, values[text as Variable] ?? text.replace(PLACEHOLDER, part)] as const;
  });
  return { DATABASE_URL: database.url, ...Object.fromEntries(added) };
}

export function environmentFor(ready: Ready, database: DevDatabase, choices: Choices): NodeJS.ProcessEnv {
  // The shell's demand for TLS must stay for other servers, and libpq does not apply it to a Unix-domain socket.
  const needsSocket = !database.isAttached && /^(require|verify)/.test(process.env['PGSSLMODE'] ?? '');
  return {
    ...process.env,
    ...valuesOf(database),
    ...chosenVariables(database, choices),
    ...(needsSocket && {
      PGHOST: primaryHere(clusterOf(ready.project)).volume.socketDir,
    }),
    AURORA_HOME: database.directory,
    AURORA_DEV: markOf(ready),
    PATH: [ready.links, process.env['PATH']].filter(Boolean).join(path.delimiter),
    // The shell's values are meant for another server, and would override those above.
    PGHOSTADDR: undefined,
    PGSERVICE: undefined,
  };
}

/**
 * Opens a short session a few times within the database's idle time, until the returned function is called. Unlike an
 * open session, that obstructs no DROP DATABASE, and follows the database through an undo.
 */
export function keepAwake({ directory, links }: Ready, env: NodeJS.ProcessEnv): () => void {
  const { suspendAfterMs } = primaryHere(directory).options;
  if (!suspendAfterMs) return () => undefined;
  const visit = (): void => {
    const options = {
      env: { ...env, PGAPPNAME: 'aurora dev' },
      stdio: 'ignore',
      timeout: suspendAfterMs,
    } as const;
    // If a visit fails, so do the command's own sessions, which then report it.
    spawn(path.join(links, 'psql'), ['-Xwc', 'select'], options)
      .once('error', () => undefined)
      .unref();
  };
  const timer = setInterval(visit, Math.min(suspendAfterMs / 4, 60_000));
  return () => clearInterval(timer);
}
