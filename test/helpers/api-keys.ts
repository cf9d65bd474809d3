import { openApiDatabase } from '../../src/api/store/database.js';
import { ApiKeys } from '../../src/api/store/keys.js';

/** Works on this host's API keys alone, without telling the other hosts. `root`: the cluster's directory. */
export function withApiKeys<T>(root: string, work: (keys: ApiKeys) => T): T {
  const db = openApiDatabase(root);
  try {
    return work(new ApiKeys(db));
  } finally {
    db.close();
  }
}
