/** The variables that must not reach daemons and PostgreSQL. */

// A daemon and its PostgreSQL inherit the environment of the starting process, except the variables meant for
// PostgreSQL's clients. libpq, which is in every walreceiver, and node-postgres follow those (PGSSLMODE,
// PGSERVICE, PGTARGETSESSIONATTRS, ...), so a shell's setting would decide whether a replica finds its WAL.
// PGDATESTYLE, PGCLIENTENCODING and PGPORT, which a postmaster itself would read, are removed too: a database
// must be the same whichever machine or shell starts it.

/**
 * libpq's variables have no underscore, with one exception. PG_OOM_ADJUST_FILE and PGBACKREST_* are not for
 * clients.
 */
const FOR_CLIENTS = /^PG(?:[A-Z]+|CONNECT_TIMEOUT)$/;

export function serverEnvironment(env: NodeJS.ProcessEnv = process.env): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(env).filter(([name]) => !FOR_CLIENTS.test(name)));
}

/** Removes the same variables from this process, for a daemon that was started by systemd or the like. */
export function cleanOwnEnvironment(): void {
  for (const name of Object.keys(process.env)) if (FOR_CLIENTS.test(name)) delete process.env[name];
}
