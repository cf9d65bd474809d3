/** The CPU profiles that daemons write when they end: named after their daemons, and with the places in the sources. */
import { existsSync, promises as fs, readFileSync } from 'node:fs';
import type { Profiler } from 'node:inspector';
import { SourceMap, type SourceMapping } from 'node:module';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { cached } from '../../src/base/cached.js';
import type { ClusterLayout } from '../../src/cluster/directory/layout.js';
import { logsBelow } from './logs.js';

/** The name that Node.js gives a profile, with its process and its thread. */
const PROFILE = /^CPU\.\d+\.\d+\.(\d+)\.(\d+)\.\d+\.cpuprofile$/;
const OPTION = '--cpu-prof';

/** Makes all daemons that start from now on write profiles, or only says whether they will. */
export function profilesDaemons(isWanted: boolean): boolean {
  const options = process.env['AURORA_NODE_OPTIONS'] ?? '';
  if (isWanted) process.env['AURORA_NODE_OPTIONS'] = `${options} ${OPTION}`;
  return isWanted || options.split(/\s+/).includes(OPTION);
}

/** Renames each profile in a cluster's directory to DAEMON.PID.THREAD.cpuprofile. */
export async function nameProfiles({ root }: ClusterLayout): Promise<void> {
  const logs = await logsBelow(path.join(root, 'log'));
  const maps = new Map<string, SourceMap>();
  for (const name of await fs.readdir(root)) {
    const [, pid, thread] = PROFILE.exec(name) ?? [];
    if (pid === undefined) continue;
    const profile = JSON.parse(await fs.readFile(path.join(root, name), 'utf8')) as Profiler.Profile;
    for (const node of profile.nodes) {
      const { url, lineNumber, columnNumber } = node.callFrame;
      const file = `${url.startsWith('file:') ? fileURLToPath(url) : url}.map`;
      if (!existsSync(file)) continue;
      const map = cached(maps, file, () => new SourceMap(JSON.parse(readFileSync(file, 'utf8'))));
      const found: Partial<SourceMapping> = map.findEntry(lineNumber, columnNumber);
      if (found.originalSource === undefined) continue;
      const source = path.resolve(path.dirname(file), found.originalSource);
      Object.assign(node.callFrame, {
        url: source,
        lineNumber: found.originalLine,
        columnNumber: found.originalColumn,
      });
      delete node.positionTicks; // they count lines of the bundle
    }
    const log = logs.find(({ file }) => readFileSync(file, 'utf8').includes(`"pid":${pid},`));
    const daemon = path.basename(log?.name ?? 'other', '.log');
    await fs.writeFile(path.join(root, `${daemon}.${pid}.${thread}.cpuprofile`), JSON.stringify(profile));
    await fs.rm(path.join(root, name));
  }
}
