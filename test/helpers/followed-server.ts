/** A plain PostgreSQL that is set up as production would be: on TCP, with TLS, and a password for the replication role. */
import { execFile } from 'node:child_process';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { freePort } from '../../src/cluster/ports.js';
import { giveTo } from '../../src/postgres/install.js';
import { startPlainPostgres, type PlainOptions, type PlainPostgres } from './plain-postgres.js';

/** It needs quoting wherever it goes. */
export const PASSWORD = "it's a\\ secret:7";

export interface FollowedServer extends PlainPostgres {
  /** Without the password. */
  readonly url: string;
}

/** `role`: the statements that create the role "replicator". */
export async function startFollowedServer(
  options: PlainOptions = {},
  role: readonly string[] = ['create role replicator login replication'],
): Promise<FollowedServer> {
  const port = await freePort();
  const settings = { listen_addresses: '127.0.0.1', ...options.settings };
  const server = await startPlainPostgres({ checksums: true, ...options, port, settings });
  const [cert, key] = ['server.crt', 'server.key'].map((name) => path.join(server.dataDir, name));
  const request = '-x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=localhost'.split(' ');
  await promisify(execFile)('openssl', ['req', ...request, '-out', cert!, '-keyout', key!]);
  for (const file of [cert!, key!]) await giveTo(server.install, file);
  await fs.writeFile(
    path.join(server.dataDir, 'pg_hba.conf'),
    'local all,replication all trust\nhostssl all,replication all 127.0.0.1/32 scram-sha-256\n',
  );
  const password = `alter role replicator password '${PASSWORD.replaceAll("'", "''")}'`;
  for (const text of [...role, password, 'alter system set ssl = on']) await server.sql(text);
  await server.stop();
  await server.start();
  const url = `postgresql://replicator@localhost:${port}/postgres?hostaddr=127.0.0.1&sslmode=verify-full&sslrootcert=${cert}`;
  return Object.assign(server, { url });
}
