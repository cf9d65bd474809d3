import { Flags } from '@oclif/core';
import { ClusterCommand } from '../src/cli/cluster-command.js';
import { directoryFlag } from '../src/cli/command.js';
import { pgVersionFlag, silentFlag, timeoutFlag } from '../src/cli/flags/flags.js';
import { MAIN } from '../src/storage/branch-row.js';
import { shellWord } from '../src/base/shell-word.js';
import { rebuildParagraphs } from '../src/cluster/upgrade/rebuilds.js';
import type { Upgraded } from '../src/cluster/upgrade/upgrade.js';
import { DbError } from '../src/base/errors.js';

export default class Upgrade extends ClusterCommand {
  static override usage = ['upgrade --to MAJOR [OPTION]...', 'upgrade --undo [OPTION]...'];
  static override summary =
    'Upgrade main to a later major version of PostgreSQL, without copying its tables.';
  static override description = `The command first rehearses the upgrade on a branch while main runs, and names every obstacle, all that will not be kept, and the indexes that must be rebuilt. It then stops the server, has PostgreSQL's pg_upgrade convert the catalogs, and starts the server again. No table is copied. Ports, replicas, gateways, settings, backups and planner statistics stay; other branches keep their version.

The previous state is kept as a branch, to which --undo returns. Whatever was written since the upgrade then stays in another branch.

A failed upgrade leaves main as it was. If the command is killed, run it again.`;
  static override examples = [
    '<%= config.bin %> upgrade --to 18 --check',
    '<%= config.bin %> upgrade --to 18',
    '<%= config.bin %> upgrade --undo',
  ];
  static override flags = {
    ...directoryFlag,
    to: pgVersionFlag('major version to upgrade to'),
    check: Flags.boolean({ description: 'only rehearse the upgrade', dependsOn: ['to'] }),
    undo: Flags.boolean({ description: 'return to the state before the last upgrade', exclusive: ['to'] }),
    'pg-bindir': Flags.string({
      description: 'bin directory of the new version (default: the first that is found)',
      helpValue: 'DIR',
      dependsOn: ['to'],
    }),
    'ignore-collations': Flags.boolean({
      description: 'upgrade although ICU collations have other versions; REINDEX their indexes afterwards',
      dependsOn: ['to'],
    }),
    ...timeoutFlag('seconds to wait for each stop and start'),
    ...silentFlag,
  };
  static override enableJsonFlag = true;

  async run(): Promise<Upgraded> {
    const { flags } = await this.parse(Upgrade);
    const { to, check, undo } = flags;
    if (to === undefined && !undo) throw new DbError('USAGE_OPTION', 'either --to MAJOR or --undo is needed');
    const branch = this.developmentBranch(flags.pgdata) ?? MAIN;
    if (branch !== MAIN)
      throw new DbError(
        'USAGE_OPTION',
        `only main can be upgraded, but this command runs in branch "${branch}"`,
        {
          hint: 'Switch to the default Git branch first.',
        },
      );
    const say = this.printer(flags);
    const cluster = this.cluster(flags.pgdata);
    const options = this.reporting(flags);
    const wishes = {
      onlyChecks: check,
      pgBindir: flags['pg-bindir'],
      ignoresCollations: flags['ignore-collations'],
    };
    const done = await (to === undefined
      ? cluster.undoUpgrade(options)
      : cluster.upgrade(to, { ...options, ...wishes }));
    for (const line of done.notice) say(line);
    if (done.keptAs !== null) say(`\n${outcome(done, done.keptAs, undo)}`);
    else if (done.postgresMajor === to) say(`main runs PostgreSQL ${to} already`);
    else say(`\nThe rehearsal has succeeded: main can be upgraded to PostgreSQL ${to}.`);
    return done;
  }
}

function outcome(
  { postgresMajor, stoppedMs, leftBehind, cautions = [] }: Upgraded,
  keptAs: string,
  isUndo: boolean,
): string {
  const stopped = stoppedMs === null ? '' : ` The server was stopped for ${(stoppedMs / 1000).toFixed(1)} s.`;
  const first = `Main runs PostgreSQL ${postgresMajor}.${stopped}`;
  if (!isUndo)
    return `${[first, ...rebuildParagraphs(cautions)].join('\n\n')}

The counters of the pg_stat views begin at zero. Extensions may offer ALTER EXTENSION ... UPDATE.
To go back, without what is written from now on:  aurora upgrade --undo
To give up that possibility:                      aurora restore --give-up ${shellWord(keptAs)}`;
  const writes = leftBehind
    ? `What was committed between ${leftBehind.since} and ${leftBehind.until} is not in main.`
    : 'What was written since the upgrade, if anything, is not in main.';
  return `${first}\n\n${writes}\nIt stays in the upgraded state:  aurora psql --branch ${shellWord(keptAs)}`;
}
