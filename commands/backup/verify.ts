import { Flags } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { clusterFlag } from '../../src/cli/command.js';
import { archiveOf, placeArg } from '../../src/cli/flags/backup-flags.js';
import type { TriedRestore, Verified } from '../../src/cluster/backup/verify.js';
import { newClusterFlags } from '../../src/cli/flags/new-cluster-flags.js';
import { terminalProgress } from '../../src/terminal/progress.js';
import { shortBytes } from '../../src/terminal/units.js';

export default class BackupVerify extends ClusterCommand {
  static override summary = 'Read backups as a restore would, and compare all checksums.';
  static override description = 'Exit status: 0 when all checksums match, else 1.';
  static override examples = [
    '<%= config.bin %> backup verify -D ./aurora-data',
    '<%= config.bin %> backup verify s3://bucket/prefix --all',
  ];
  static override args = { ...placeArg };
  static override flags = {
    ...clusterFlag,
    base: Flags.string({
      description: 'this base backup (default: the newest)',
      helpValue: 'ID',
      exclusive: ['all'],
    }),
    all: Flags.boolean({ description: "all base backups, also those of main's earlier volumes" }),
    restore: Flags.boolean({
      description:
        'restore everything into a temporary directory as well, start PostgreSQL there, and check all tables and B-tree indexes',
    }),
    'run-as': newClusterFlags['run-as'],
  };
  static override enableJsonFlag = true;

  async run(): Promise<{ verified: Verified[]; restored: TriedRestore | null }> {
    const { args, flags } = await this.parse(BackupVerify);
    const archive = await archiveOf(args.url, () => this.cluster(flags.pgdata), this.printNotice);
    const meter = terminalProgress((line) => this.log(line));
    const verified = await archive.verify({ base: flags.base, all: flags.all, meter });
    for (const { base, volumeId, objects, bytes } of verified) {
      const whose = volumeId === archive.catalog.volume.volumeId ? '' : ` of earlier volume ${volumeId}`;
      this.log(
        `base ${base}${whose} and the WAL after it are intact: ${objects} objects, ${shortBytes(bytes)}`,
      );
    }
    if (!flags.restore) return { verified, restored: null };
    const restored = await archive.tryRestore({
      runAs: flags['run-as'],
      progress: (line) => this.log(`${line} ...`),
    });
    this.log(
      `restored up to ${restored.lsn}: ${restored.databases} databases and ${restored.indexes} B-tree indexes are sound`,
    );
    return { verified, restored };
  }
}
