/** The errors that a cluster's daemons have logged. A fault that clients do not notice yet often shows only there. */
import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { branchLayouts } from '../../src/cluster/directory/layout.js';
import { jsonOrNull, unlessAbsentNow } from '../../src/base/absent-files.js';

/** Returns the lines of the levels error and fatal from this time on, in ISO 8601, each after its file's name. */
export function loggedErrors(root: string, since: string): string[] {
  const directories = [root, ...branchLayouts({ root }).map((branch) => branch.root)].map((one) =>
    path.join(one, 'log'),
  );
  const files = directories.flatMap((one) =>
    unlessAbsentNow(() => readdirSync(one), []).map((name) => path.join(one, name)),
  );
  return files.flatMap((file) =>
    unlessAbsentNow(() => readFileSync(file, 'utf8'), '')
      .split('\n')
      .filter((line) => /^\{"level":"(error|fatal)"/.test(line))
      // A full disk may have cut the line short.
      .filter((line) => (jsonOrNull<{ time: string }>(line)?.time ?? '') >= since)
      .map((line) => `${path.relative(root, file)}: ${line.slice(0, 3000)}`),
  );
}
