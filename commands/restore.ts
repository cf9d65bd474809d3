import { Args, Flags } from '@oclif/core';
import { ClusterCommand } from '../src/cli/cluster-command.js';
import { clusterFlag } from '../src/cli/command.js';
import { passphrase } from '../src/cli/flags/backup-flags.js';
import { timeoutFlag } from '../src/cli/flags/flags.js';
import { MAIN } from '../src/cluster/branches/registry/registry.js';
import type { KeptState, RestoredInPlace, ShownPeriod } from '../src/cluster/restore/in-place.js';
import { basesJson, basesText, type BasesJson } from '../src/cli/output/bases-text.js';
import { backedUpHistoryText, historyText } from '../src/cli/output/history-text.js';
import { clusterOptions, newClusterFlags, otherHostsOf } from '../src/cli/flags/new-cluster-flags.js';
import type { RestoredCluster, RestoreOptions } from '../src/cluster/create/from-backup/restore.js';
import type { ResumedRestore } from '../src/cluster/create/from-backup/resume.js';
import { shellWord } from '../src/base/shell-word.js';
import { timelineNotice } from '../src/engine/copies/timeline.js';
import { DbError } from '../src/base/errors.js';
import { parseLsn } from '../src/engine/lsn.js';
import { periodAt, type MainPeriod } from '../src/engine/main-periods.js';
import { majorOf } from '../src/engine/majors.js';
import { microsOf, parseMoment } from '../src/engine/moment.js';
import { BackupArchive } from '../src/cluster/manager/backups.js';
import type { ClusterManager } from '../src/cluster/manager/manager.js';

interface KeptJson {
  kept: KeptState[];
  /** Main's history, the earliest period first. */
  history: ShownPeriod[];
}

interface BackupsJson extends BasesJson {
  /** The volume whose base backups these are. */
  volumeId: string;
  postgresMajor: number;
  /** Main's history; empty if the destination has none. */
  history: readonly MainPeriod[];
}

const INSTANT_NOTICE = `
The pages are still in the backups. The storage nodes fetch them while the cluster runs, and
"aurora status" shows their progress. Do not remove or move the backups before that has ended.`;

export default class Restore extends ClusterCommand {
  static override usage = [
    'restore [--to MOMENT|NAME | --give-up NAME] [OPTION]...',
    'restore URL [OPTION]...',
  ];
  static override summary = 'Restore a cluster to a point in time, or create one from backups.';
  static override description = `With --to, the cluster returns to its state at that time, which takes seconds at any size. The previous state is kept as a branch, so a wrong restore can be undone with --to NAME. Any other branch can replace the main branch in the same way. --give-up NAME deletes a state that an earlier restore has kept. Without --to or a backup URL, the command lists these states, and main's history.

With a backup URL, a new cluster is created from nothing but the backups and PostgreSQL. It has its own volume: it overwrites nothing of its source, and its backups must be configured again. With -D and no target, the latest state is restored. If main has changed, the backups are those of the volume that was main at the target; URL/VOLUME chooses another. With neither, the command shows the points in time that can be restored.

With --instant, the command ends before the pages are copied, and the cluster can be started and written at once. Its storage nodes fetch the pages that are read, and the others in the background. Until "aurora status" no longer shows the restore, the cluster depends on the backups. The WAL after the base backup is still replayed first; --target base replays none. If the backups move or the credentials change meanwhile, run the command with --resume on each host.

With --copies, each storage node gets only its share of the pages. If no host has room for all nodes, name the others with --other-host: each restores its own share when it runs "aurora join".

A restore to a time fails unless the backups prove that they have every commit up to that time.

Unencrypted backups do not contain private keys, such as server.key. Encrypted backups are opened with the passphrase in AURORA_BACKUP_PASSPHRASE.`;
  static override examples = [
    "<%= config.bin %> restore --to '10 minutes ago'",
    '<%= config.bin %> restore s3://bucket/prefix',
    "<%= config.bin %> restore s3://bucket/prefix -D ./restored --target-time '2026-02-01 10:00'",
    '<%= config.bin %> restore file:///mnt/backups -D ./restored',
    '<%= config.bin %> restore s3://bucket/prefix -D ./restored --instant --target base',
    '<%= config.bin %> restore s3://bucket/prefix -D ./restored --storage-nodes 6 --copies 3',
  ];
  static override args = {
    url: Args.string({
      ignoreStdin: true,
      description: 'location of the backups: s3://BUCKET/PREFIX or file:///PATH',
    }),
  };
  static override flags = {
    ...clusterFlag,
    to: Flags.string({
      description:
        'restore the cluster in place: to "10 minutes ago", "2026-02-01 10:00", an LSN, or a branch',
      helpValue: 'MOMENT|NAME',
      exclusive: ['target-time', 'target-lsn', 'target', 'give-up', 'wal-dir', 'copies'],
    }),
    'give-up': Flags.string({
      description: 'remove a state that an earlier restore has kept',
      helpValue: 'NAME',
    }),
    ...timeoutFlag('with --to: seconds to wait for the stop, and for the start'),
    'target-time': Flags.string({
      description: 'everything that was committed by then, e.g. "2026-02-01 10:00" or "10 minutes ago"',
      helpValue: 'TIME',
    }),
    'target-lsn': Flags.string({
      description: 'everything up to this LSN',
      helpValue: 'LSN',
      exclusive: ['target-time'],
    }),
    target: Flags.option({
      options: ['latest', 'base'] as const,
      description:
        'latest: everything that the backups contain; base: the state of the newest base backup, or of --base',
      exclusive: ['target-time', 'target-lsn'],
    })(),
    base: Flags.string({
      description: 'start from this base backup (default: the newest complete one before the target)',
      helpValue: 'ID',
      exclusive: ['to', 'give-up'],
    }),
    instant: Flags.boolean({
      description: 'do not wait for the pages: the storage nodes fetch them while the cluster runs',
      exclusive: ['to', 'give-up'],
    }),
    resume: Flags.boolean({
      description: 'continue an instant restore from this URL, with the credentials of this command',
      exclusive: ['to', 'give-up', 'target-time', 'target-lsn', 'target', 'base', 'other-host'],
    }),
    ...newClusterFlags,
    'other-host': Flags.string({
      description:
        'a host that will join with a storage node, and restore its share of the pages; give one for each',
      helpValue: 'HOST[:PORT]',
      multiple: true,
      multipleNonGreedy: true,
      dependsOn: ['listen', 'copies'],
      exclusive: ['storage-nodes', 'tls-ca'],
    }),
  };
  static override enableJsonFlag = true;

  async run(): Promise<RestoredCluster | RestoredInPlace | KeptJson | BackupsJson | ResumedRestore> {
    const { args, flags, raw } = await this.parse(Restore);
    if (
      flags.branch !== undefined &&
      (args.url !== undefined || (flags.branch !== MAIN && flags.to === undefined))
    )
      throw new DbError('USAGE_RESTORE', '--branch is for setting a branch back, and needs --to', {
        hint: 'The previous states of branches are branches themselves: aurora branch list',
      });
    if (args.url === undefined) {
      const ofBackups = ['target-time', 'target-lsn', 'target', 'base', 'other-host', 'instant', 'resume'];
      this.warnOfIgnored(raw, [...Object.keys(newClusterFlags), ...ofBackups], 'without the URL of backups');
      const cluster = this.cluster(flags.pgdata);
      if (flags.to === undefined) return this.keptStates(cluster, flags['give-up']);
      const inPlace = { timeoutMs: flags.timeout * 1000, progress: (line: string) => this.log(line) };
      const branch = (await cluster.branchLocation())?.name;
      const restored = await (branch === undefined
        ? cluster.restore(flags.to, inPlace)
        : cluster.branches.restoreInPlace(branch, flags.to, inPlace));
      for (const line of restored.notice ?? []) this.log(line);
      this.log(
        `\nRestored. To go back to the previous state:\n\n    aurora restore --to ${restored.keptAs}\n`,
      );
      return restored;
    }
    if (flags.to !== undefined || flags['give-up'] !== undefined)
      throw new DbError(
        'USAGE_RESTORE',
        '--to and --give-up are about the cluster itself, not about backups',
        {
          hint: 'A moment of the backups is chosen with --target-time, --target-lsn or --target latest.',
        },
      );
    if (flags.resume) {
      this.warnOfIgnored(raw, Object.keys(newClusterFlags), 'with --resume');
      const resumed = await this.cluster(flags.pgdata).resumeRestore(args.url, {
        warn: this.printNotice,
      });
      this.log(`The restore continues from ${resumed.url}, on storage nodes ${resumed.nodes.join(', ')}.`);
      return resumed;
    }
    const isNew = raw.some((token) => token.type === 'flag' && token.flag === 'pgdata');
    const target = targetOf(flags) ?? (isNew ? ({ kind: 'latest' } as const) : null);
    const archive = await BackupArchive.open(
      args.url,
      passphrase(),
      target?.kind === 'base' ? undefined : (target ?? undefined),
    );
    const { volume } = archive.catalog;
    const history = await archive.mainHistory();
    if (!target) {
      this.warnOfIgnored(
        raw,
        [...Object.keys(newClusterFlags), 'base', 'other-host', 'instant'],
        'without -D or a target',
      );
      const survey = await archive.list();
      const { volumeId } = volume;
      const { postgresMajor } = majorOf(volume);
      if (history.length > 0) this.log(`${backedUpHistoryText(history)}\n`);
      this.log(basesText(survey, await archive.archivedAt()));
      this.log(`These are the backups of volume ${volumeId}, PostgreSQL ${postgresMajor}.`);
      if (survey.whole.length > 0)
        this.log(
          '\nGive a new directory with -D, and a moment with --target-time or --target-lsn if it is not to be the latest.',
        );
      return { ...basesJson(survey), volumeId, postgresMajor, history };
    }
    const then =
      target.kind === 'time' && history.length > 0 ? periodAt(history, target.micros).volumeId : null;
    if (then !== null && then !== volume.volumeId && !archive.catalog.clockWarning)
      this.printNotice(`warning: main was another volume at that time: ${then}`);
    const root = this.requireCluster(flags.pgdata);
    const otherHosts = otherHostsOf(flags['other-host']);
    // A host can join only with a certificate of the cluster's own CA.
    const onHosts = otherHosts.length > 0 && { 'storage-nodes': otherHosts.length + 1, tls: true };
    const options: RestoreOptions = {
      ...clusterOptions(root, { ...flags, ...onHosts }, (line) => this.log(line)),
      otherHosts,
      warn: this.printNotice,
      catalog: archive.catalog,
      target,
      base: flags.base,
      instant: flags.instant ? 'fill' : undefined,
    };
    const made = await this.cluster(root).createFromBackup(options);
    for (const { problem } of made.broken) this.printNotice(`warning: ${problem}`);
    this.log(`\nThe cluster is made from base ${made.base}.`);
    const newest = made.committedAt === null ? '' : `; the newest commit is of ${made.committedAt}`;
    if (made.clockWarning !== null) this.printNotice(`warning: ${made.clockWarning}`);
    this.log(`\nRestored up to ${made.lsn}${newest}.`);
    this.log(timelineNotice(made.timeline, { hasEarlierWal: false }));
    for (const line of made.notice) this.printNotice(line);
    if (volume.encryption)
      this.log('Its own backups will be encrypted only if you give --encrypt to "aurora backup configure".');
    if (made.instant) this.log(INSTANT_NOTICE);
    this.log(nextSteps(`-D ${shellWord(root)}`, otherHosts.length > 0));
    return made;
  }

  /** Lists the states that restores have kept, after deleting the one that --give-up names. */
  private async keptStates(cluster: ClusterManager, giveUp: string | undefined): Promise<KeptJson> {
    if (giveUp !== undefined) await cluster.deleteKeptState(giveUp, { warn: this.printNotice });
    const kept = await cluster.keptStates();
    if (kept.length === 0) this.log('No restore has kept a previous state.');
    for (const { name, keptAt } of kept) this.log(`${name}  the state of the cluster until ${keptAt}`);
    const history = await cluster.mainHistory();
    if (history.length > 1) this.log(`\n${historyText(history)}`);
    return { kept, history };
  }
}

function nextSteps(directory: string, hasOtherHosts: boolean): string {
  if (!hasOtherHosts)
    return `\nSuccess. You can now start the database server using:\n\n    aurora start ${directory}\n`;
  return `
This host has its share. Start its storage node, and create a token for each of the other hosts:

    aurora start ${directory}
    aurora token create ${directory}

Run the printed commands on those hosts. When they are done, run "aurora start" here again.
`;
}

/** Null: none was given. Throws USAGE_MOMENT, USAGE_BAD_LSN, MOMENT_AHEAD. */
function targetOf(flags: {
  'target-time': string | undefined;
  'target-lsn': string | undefined;
  target: 'latest' | 'base' | undefined;
}): RestoreOptions['target'] | null {
  if (flags.target !== undefined) return { kind: flags.target };
  if (flags['target-lsn'] !== undefined) return { kind: 'lsn', lsn: parseLsn(flags['target-lsn']) };
  if (flags['target-time'] === undefined) return null;
  const moment = parseMoment(flags['target-time'], new Date());
  if (moment.kind === 'time' && moment.micros > microsOf(new Date()))
    throw new DbError('MOMENT_AHEAD', `"${flags['target-time']}" is in the future`);
  return moment;
}
