/** Opens a benchmark's cluster to clients with a password. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import type { AuroraCluster } from '../lab/servers/aurora-cluster.js';

/** The laboratory's clusters reject all TCP connections. */
export async function admitPasswords(cluster: AuroraCluster): Promise<void> {
  const client = await cluster.client();
  const { rows } = await client
    .query<{ data_directory: string }>('show data_directory')
    .finally(() => client.end());
  const file = path.join(rows[0]!.data_directory, 'pg_hba.conf');
  await fs.writeFile(file, `host all all 127.0.0.1/32 scram-sha-256\n${await fs.readFile(file, 'utf8')}`);
  await cluster.manager.computes.reload();
}
