import path from 'node:path';
import { Args, Flags } from '@oclif/core';
import { AuroraCommand } from '../../src/cli/command.js';
import { checkCharts } from '../../lab/run/checks.js';
import { labWatcher, measuredText } from '../../lab/run/text.js';
import { DbError } from '../../src/base/errors.js';
import { dropInheritedSettings } from '../../lab/servers/daemon-settings.js';
import { removeLeftovers } from '../../lab/servers/leftovers.js';
import { profilesDaemons } from '../../lab/servers/profiles.js';
import { UserModules } from '../../lab/servers/user-modules.js';
import { readHostsFile } from '../../lab/hosts/hosts-file.js';
import { forHosts, onHosts } from '../../lab/hosts/site.js';
import { chosenExperiments } from '../../lab/experiments/all.js';
import { Interrupt } from '../../src/cluster/operation/interrupt.js';
import type { Plan } from '../../src/experiment/index.js';
import { isInMemory } from '../../lab/results/machine.js';
import type { Results } from '../../lab/results/results.js';
import { REPORT } from '../../lab/report/report.js';
import { runLab, THIS_MACHINE } from '../../lab/run/lab.js';

const QUICK: Plan = { quick: true, rounds: 3, seconds: 2 };
const LONG: Plan = { quick: false, rounds: 5, seconds: 10 };

export default class LabRun extends AuroraCommand {
  static override usage = 'lab run NAME [OPTION]...';
  static override summary = 'Run an experiment: what is a principle of cloud-native databases worth here?';
  static override description = `Sets up its own servers in the temporary directory (TMPDIR), measures them in turns, and removes them, even when interrupted. No other cluster is touched. With --hosts, the servers and the clients run on other machines.

The --out directory receives report.html with the charts, each chart as a file, and results.json with every measurement and a description of the machine. "aurora lab compare" compares two such directories. Workloads need PostgreSQL's pgbench.`;
  static override examples = [
    '<%= config.bin %> lab run quorum --quick',
    '<%= config.bin %> lab run all --out ./before',
    '<%= config.bin %> lab run ./my-experiment.mjs',
    '<%= config.bin %> lab run ./my-experiment.mjs --hosts hosts.json',
  ];
  static override args = {
    name: Args.string({
      required: true,
      ignoreStdin: true,
      description: 'name of an experiment, "all", or a module that exports one of your own',
    }),
  };
  static override enableJsonFlag = true;
  static override flags = {
    quick: Flags.boolean({ description: 'finish within minutes: small data, few points, short loads' }),
    out: Flags.string({
      description: 'directory for the report and results, empty or new (default: lab-TIME)',
      helpValue: 'DIR',
    }),
    hosts: Flags.string({
      description: 'run on the machines in this file, over ssh (see docs/research/LAB-HOSTS.md)',
      helpValue: 'FILE',
    }),
    keep: Flags.boolean({
      description: "move the servers' logs and data to the results, with each cluster's last metrics",
      exclusive: ['hosts'],
    }),
    profile: Flags.boolean({
      description: 'like --keep, with a CPU profile of each daemon; that slows them',
      exclusive: ['hosts'],
    }),
    rounds: Flags.integer({
      description: 'how often each point is measured (default: 5, with --quick 3)',
      min: 1,
      max: 1000,
      helpValue: 'N',
    }),
    seconds: Flags.integer({
      description: 'how long a load is measured at a time (default: 10, with --quick 2)',
      min: 1,
      max: 3600,
      helpValue: 'S',
    }),
  };

  async run(): Promise<Results> {
    const { args, flags } = await this.parse(LabRun);
    const usual = flags.quick ? QUICK : LONG;
    const plan = { ...usual, rounds: flags.rounds ?? usual.rounds, seconds: flags.seconds ?? usual.seconds };
    const chosen = chosenExperiments(args.name);
    // A name that is neither that of an experiment nor stands for several is a file.
    const isFile = chosen.length === 1 && chosen[0]!.name !== args.name;
    const modules = new UserModules(isFile ? args.name : undefined);
    const file = flags.hosts === undefined ? null : readHostsFile(flags.hosts);
    const out = path.resolve(flags.out ?? `lab-${new Date().toISOString().slice(0, 19).replaceAll(':', '')}`);
    const interrupt = new Interrupt();
    const { signal } = interrupt;
    const watcher = labWatcher(this.printNotice);
    try {
      const experiments = file && !isFile ? forHosts(chosen, watcher.say) : chosen;
      dropInheritedSettings(watcher.say);
      await removeLeftovers(watcher.say);
      if (!file && isInMemory())
        watcher.say(
          'warning: the temporary directory is in memory, so commits are faster than on any disk: set TMPDIR',
        );
      const keeps = !file && (profilesDaemons(flags.profile) || flags.keep);
      const options = {
        experiments,
        modules,
        plan,
        out,
        keeps,
        openaurora: this.config.version,
        signal,
        watcher,
      };
      const results = await (file
        ? onHosts(file, options, (site) => runLab({ ...options, site }))
        : runLab({ ...options, site: THIS_MACHINE }));
      for (const measured of results.experiments) this.log(`${measuredText(measured)}\n`);
      this.log(path.join(out, REPORT));
      const [failed] = results.failed;
      if (failed)
        throw new DbError(
          'LAB_FAILED',
          `${results.failed.length} of ${experiments.length} experiments failed: ${results.failed.map(({ name }) => name).join(', ')}`,
          { reaction: 'usage', hint: failed.reason },
        );
      for (const measured of results.experiments) checkCharts(measured);
      return results;
    } finally {
      watcher.end();
      interrupt.release();
    }
  }
}
