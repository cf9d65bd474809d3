/**
 * npm run test:long -- hosts [SCENARIO...]: everything that can happen to a host, each on a fresh cluster of three hosts (network
 * namespaces of this machine; root, iproute2). Shows what an operator types and reads, and prints Markdown.
 * Fails when an acknowledged row is missing, or a line that a command proposes does not work. `npm run soak -- hosts` takes
 * as many scenarios as fit into its time.
 */
import { print, say, timed } from '../../bench/benchmark.js';
import { median } from '../../lab/statistics.js';
import { gateways, scraping } from './clients.js';
import { clusterOn } from './cluster.js';
import { fullDisk, newAddress, wrongClock } from './faults.js';
import { cutOff, lostMember, noCommits, replaced } from './losses.js';
import { Hosts, whyNoHosts } from './network.js';
import { latePrimary, restartNeeded, stopAll } from './restarts.js';
import { MEMBERS, NEWCOMER, seconds, type Row, type Scenario } from './scenario.js';
import { sample } from '../soak/budget.js';

// After each loss, the rows must come from storage.
process.env['AURORA_WARM_START'] = 'off';

const SCENARIOS: ReadonlyMap<string, Scenario> = new Map([
  ['cut-off', cutOff],
  ['replaced', replaced],
  ['lost-member', lostMember],
  ['no-commits', noCommits],
  ['gateways', gateways],
  ['scraping', scraping],
  ['full-disk', fullDisk],
  ['wrong-clock', wrongClock],
  ['new-address', newAddress],
  ['stop-all', stopAll],
  ['late-primary', latePrimary],
  ['restart-needed', restartNeeded],
]);

const names = process.argv.length > 2 ? process.argv.slice(2) : [...SCENARIOS.keys()];
const unknown = names.find((name) => !SCENARIOS.has(name));
const why =
  unknown === undefined ? whyNoHosts() : `"${unknown}" is not one of ${[...SCENARIOS.keys()].join(', ')}`;
if (why !== null) {
  say(`npm run test:long -- hosts: ${why}`);
  process.exit(1);
}
const starts: number[] = [];
const rows: Row[] = [];
for (const name of sample(names)) {
  say(`== ${name}`);
  const scenario = SCENARIOS.get(name)!;
  const hosts = await Hosts.create(NEWCOMER);
  // Daemons are detached, and would outlive an interrupted run.
  const interrupted = (): void => void hosts.destroy().finally(() => process.exit(1));
  process.once('SIGINT', interrupted).once('SIGTERM', interrupted);
  try {
    await scenario.prepare?.(hosts);
    starts.push(await timed(() => clusterOn(hosts, MEMBERS.length)));
    rows.push(...(await scenario.run(hosts)));
  } finally {
    process.off('SIGINT', interrupted).off('SIGTERM', interrupted);
    await hosts.destroy();
  }
}
rows.unshift([`${MEMBERS.length} fresh hosts to a cluster that answers`, seconds(median(starts))]);
print(`| | |\n|---|---:|\n${rows.map(([what, took]) => `| ${what} | ${took} |`).join('\n')}`);
