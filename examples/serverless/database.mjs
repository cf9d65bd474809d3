// Points Neon's driver at the gateway that run.mjs has started, and gives a test file its own branch.
import { after } from 'node:test';
import { neonConfig } from '@neondatabase/serverless';
import { openCluster } from 'openaurora';

neonConfig.fetchEndpoint = process.env.TEST_SQL_ENDPOINT;

/** Returns the URL of a new branch of main, which is deleted after the file's tests. */
export async function ownDatabase() {
  const cluster = await openCluster(process.env.TEST_CLUSTER);
  const branch = await cluster.createBranch({ role: 'app', database: 'bank' });
  after(() => branch.close());
  const url = new URL(branch.url);
  url.searchParams.set('options', `branch=${branch.name}`);
  return url.href;
}
