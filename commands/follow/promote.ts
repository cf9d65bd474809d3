import { Flags } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { directoryFlag } from '../../src/cli/command.js';
import { silentFlag, timeoutFlag } from '../../src/cli/flags/flags.js';
import type { Promoted, PromotionCheck } from '../../src/cluster/follow/mode-change.js';

export default class FollowPromote extends ClusterCommand {
  static override summary = 'End following, and make main writable.';
  static override description = `First stop the source with "pg_ctl stop -m fast", or with "aurora follow demote" if it is a cluster. The command refuses unless all of the source's WAL has arrived, and the source is known not to be a running primary. A new timeline begins, and subscriptions and pg_cron's jobs are disabled.

It also refuses if the superuser could not log in, or this host lacks a locale, library or extension. Run it with --check before you stop the source: that makes only these checks, and names the settings that differ.

--force promotes with the WAL that has arrived, and with warnings instead of those refusals. It cannot stop the source, so make sure that clients no longer write there.

With logical replication, run it with --check while the source's applications still run: that compares all tables, as "aurora follow verify" does. Then stop the applications and leave the source running. The command first compares each table that has not been compared since its last copy, which --timeout does not limit and only --force skips. It copies what replication does not carry, refuses if the source is still written, if anything differs, or if main lacks an object that it should have, and removes its slot and publications.`;
  static override examples = [
    '<%= config.bin %> follow promote -D ./copy --check',
    '<%= config.bin %> follow promote -D ./copy --create-slot',
    '<%= config.bin %> follow promote -D ./west --after 0/5000028',
  ];
  static override flags = {
    ...directoryFlag,
    after: Flags.string({
      description: "refuse unless the WAL ends with the source's shutdown checkpoint at this position",
      helpValue: 'LSN',
    }),
    'allow-missing': Flags.boolean({
      description: 'with logical replication, do without the objects that main could not create',
    }),
    check: Flags.boolean({
      description: 'only check that main would work afterwards',
      exclusive: ['force', 'after'],
    }),
    force: Flags.boolean({ description: 'promote although transactions may be lost' }),
    'create-slot': Flags.boolean({
      description: 'keep WAL in slot "former_source", so that the old server can become a standby',
    }),
    ...timeoutFlag(),
    ...silentFlag,
  };
  static override enableJsonFlag = true;

  async run(): Promise<Promoted | PromotionCheck> {
    const { flags } = await this.parse(FollowPromote);
    if (flags.check) {
      const checked = await this.cluster(flags.pgdata).follow.checkPromotion({
        allowsMissing: flags['allow-missing'],
        warn: this.printNotice,
        timeoutMs: flags.timeout * 1000,
      });
      for (const line of checked.notice) this.printNotice(line);
      this.printer(flags)('no obstacle to a promotion was found');
      return checked;
    }
    const promoted = await this.cluster(flags.pgdata).follow.promote({
      force: flags.force,
      allowsMissing: flags['allow-missing'],
      after: flags.after,
      createsSlot: flags['create-slot'],
      warn: this.printNotice,
      timeoutMs: flags.timeout * 1000,
    });
    const { lsn, lastCommitAt, notice } = promoted;
    const last = lastCommitAt === null ? '' : `, whose last commit is of ${lastCommitAt}`;
    // A repeated logical promotion no longer knows the position.
    const has = lsn === '0/0' ? '' : `; it has the source's WAL up to ${lsn}${last}`;
    this.printer(flags)(`main is writable${has}`);
    if (flags.force)
      this.printNotice('warning: later commits of the source are not here, and it may still accept writes');
    for (const line of notice) this.printNotice(line);
    return promoted;
  }
}
