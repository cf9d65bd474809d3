// Gives a test file its own copy of the seeded database. To use a cluster on another host instead, replace
// openCluster(...) with connectCluster({ url }).
import { openCluster } from 'openaurora';
import pg from 'pg';

/** Returns a connected client, and the function that deletes the copy: for after() of node:test or of mocha. */
export async function ownDatabase() {
  const cluster = await openCluster(process.env.TEST_CLUSTER);
  const branch = await cluster.createBranch({ temporary: true });
  const db = new pg.Client(branch.url);
  await db.connect();
  const close = async () => {
    await db.end();
    await branch.close();
  };
  return { db, close };
}
