import { existsSync } from 'node:fs';
import path from 'node:path';
import { Args, Flags } from '@oclif/core';
import { DbError, isDbError } from '../../src/base/errors.js';
import { AuroraCommand, clusterFlag } from '../../src/cli/command.js';
import { lsnFlag, outputWriter, untilInterrupted } from '../../src/cli/flags/inspect-flags.js';
import type { DefaultServer } from '../../src/pgwire/client/options.js';
import { dumpWal, type DumpOptions } from '../../src/inspect/wal/dump.js';
import { openWalInput, rmgrList, walFilter, type WalInput } from '../../src/inspect/wal/input.js';
import { pageSaver } from '../../src/inspect/wal/saved-pages.js';
import type { Names, WalSummary } from '../../src/inspect/wal/summary.js';

export default class InspectWal extends AuroraCommand {
  static override usage = ['inspect wal [PATH [ENDSEG]] [OPTION]...'];
  static override summary = 'Print WAL, one line per record, as pg_waldump does.';
  static override description = `Without PATH, prints the committed WAL of the running volume that -D or AURORA_HOME names. PATH may be the directory of a storage node or its "log" subdirectory (the node may be running; nothing is changed), or a pg_wal directory, data directory or segment file of any PostgreSQL 18.

Computes write messages of their own (resource manager LogicalMessage), which are described instead of being printed in hex. "aurora.file" stores a configuration file or other state. "aurora.blocks" stores pages that PostgreSQL does not log: free space maps, init forks, and at a clean stop those of unlogged tables. "aurora.cache", "aurora.sequences" and "aurora_follower" are empty, and only mark a position.

With --verify, records are replayed instead of printed, and each page is compared with the image that PostgreSQL put into the record (wal_consistency_checking = all). Replay starts from the pages of --base, a copy of the data directory made while the server was stopped. Without --base it starts from the pages of the volume or stopped node that the WAL belongs to; if there are none, the first image of each page is trusted. The output has the number of records of each type, the number of pages compared, and both pages and the record of each mismatch. All records are replayed; --start, --end, --limit and the filters select those that are checked.

Exit status: 0 at the requested end or the end of the committed WAL, 1 if the WAL ends at an invalid record (a torn tail, or simply the end of what PostgreSQL has written). With --verify: 0 if all compared pages match, 1 if one does not, a record cannot be decoded or replayed, or there was nothing to compare.`;
  static override examples = [
    '<%= config.bin %> inspect wal -D ./aurora-data -n 20',
    '<%= config.bin %> inspect wal -D ./aurora-data --follow --rmgr Heap',
    '<%= config.bin %> inspect wal -D ./aurora-data --stats=record',
    '<%= config.bin %> inspect wal -D ./aurora-data --chart',
    '<%= config.bin %> inspect wal -D ./aurora-data --tps',
    '<%= config.bin %> inspect wal ./aurora-data/storage/1 --start 0/1A00000 --json',
    '<%= config.bin %> inspect wal /var/lib/postgresql/18/main/pg_wal/000000010000000000000001',
    '<%= config.bin %> inspect wal --verify --base /backup/stopped /var/lib/postgresql/18/main/pg_wal',
  ];
  static override args = {
    path: Args.string({
      ignoreStdin: true,
      description: "storage node's directory, pg_wal directory or segment file",
    }),
    endseg: Args.string({ ignoreStdin: true, description: 'last segment file, if PATH is the first' }),
  };
  static override flags = {
    ...clusterFlag,
    start: lsnFlag({
      char: 's',
      description:
        'start at this LSN (default: the first complete record; with --follow, the end of the WAL)',
    }),
    end: lsnFlag({ char: 'e', description: 'stop after the last record that ends by this LSN' }),
    path: Flags.string({
      char: 'p',
      description: 'directory to read, or to find the named segment files in',
      helpValue: 'DIRECTORY',
    }),
    timeline: Flags.integer({
      char: 't',
      description: 'timeline to read from a directory of segment files (default: the newest)',
      helpValue: 'TLI',
      min: 1,
      max: 0xffffffff,
    }),
    'bkp-details': Flags.boolean({
      char: 'b',
      description: 'print a line with details for each block reference',
    }),
    'save-fullpage': Flags.string({
      description: 'save the page images of the records in this new or empty directory',
      helpValue: 'DIRECTORY',
      exclusive: ['verify'],
    }),
    rmgr: Flags.string({
      char: 'r',
      description: 'only records of this resource manager; may be repeated; "list" lists them',
      helpValue: 'NAME',
      multiple: true,
      multipleNonGreedy: true,
    }),
    relation: Flags.string({
      char: 'R',
      description:
        'only records that modify blocks in this relation; a running cluster also takes its name, which stands for its present file',
      helpValue: 'SPC/DB/REL',
    }),
    names: Flags.boolean({
      description:
        'show relations by the names that they have now, as --by-relation does if the cluster runs',
      exclusive: ['verify', 'stats', 'chart', 'tps'],
    }),
    db: Flags.string({ description: 'database of those names', env: 'PGDATABASE', helpValue: 'NAME' }),
    block: Flags.integer({
      char: 'B',
      description: 'with --relation, only records that modify block N',
      helpValue: 'N',
      min: 0,
      max: 0xfffffffe,
    }),
    fork: Flags.string({
      char: 'F',
      description: 'only records that modify blocks in this fork: main, fsm, vm, init',
      helpValue: 'FORK',
    }),
    xid: Flags.integer({
      char: 'x',
      description: 'only records of this transaction',
      helpValue: 'XID',
      min: 0,
      max: 0xffffffff,
    }),
    fullpage: Flags.boolean({ char: 'w', description: 'only records with a full page image' }),
    limit: Flags.integer({
      char: 'n',
      description:
        'number of records to show; with --follow and no --start, of those before the end of the WAL',
      helpValue: 'N',
      min: 1,
    }),
    follow: Flags.boolean({
      char: 'f',
      description: 'wait for records that are written from now on, or after --start',
    }),
    stats: Flags.string({
      char: 'z',
      description: 'statistics instead of records, per resource manager or per record type',
      options: ['rmgr', 'record'],
      helpValue: 'record',
      exclusive: ['follow'],
    }),
    chart: Flags.boolean({
      description: 'bytes by record type (with --stats=rmgr: by resource manager) as a bar chart',
      exclusive: ['follow', 'verify', 'by-relation', 'tps'],
    }),
    'by-relation': Flags.boolean({
      description: 'records and bytes by the relation whose blocks they change',
      exclusive: ['follow', 'verify', 'stats', 'tps'],
    }),
    tps: Flags.boolean({
      description: 'transactions and bytes per second, by the timestamps in the WAL',
      exclusive: ['follow', 'verify', 'stats'],
    }),
    quiet: Flags.boolean({ char: 'q', description: 'print no records, only errors' }),
    verify: Flags.boolean({
      description: 'replay the records and compare the pages with the images in them',
      exclusive: ['follow', 'stats'],
    }),
    base: Flags.string({
      description: 'with --verify, the data directory as it was before the WAL was written',
      helpValue: 'DATADIR',
      dependsOn: ['verify'],
    }),
    json: Flags.boolean({ description: 'one JSON object a line; one in all with the tables and --verify' }),
  };

  async run(): Promise<void> {
    // pg_waldump's --stats has an optional value, which the flag parser does not know.
    this.argv = this.argv.map((word) => (word === '--stats' || word === '-z' ? '--stats=rmgr' : word));
    const { args, flags } = await this.parse(InspectWal);
    if (flags.rmgr?.includes('list')) return this.log(rmgrList());
    const { relation, names } = await this.lookUpNames(args.path ?? flags.path, flags);
    const matches = walFilter({ ...flags, relation, rmgrs: flags.rmgr, fullPage: flags.fullpage });
    const { path: directory, timeline, start, 'save-fullpage': pages } = flags;
    const input = await openWalInput(
      { path: args.path, lastSegment: args.endseg, directory, timeline, start },
      () => this.requireCluster(flags.pgdata),
    );
    try {
      await untilInterrupted(async (signal) => {
        const given = {
          ...flags,
          matches,
          names,
          signal,
          write: outputWriter(process.stdout),
          printNotice: this.printNotice,
        };
        if (flags.verify) return verify(input, given);
        const stats = flags.stats as 'rmgr' | 'record' | undefined;
        const savePages = pages === undefined ? undefined : pageSaver(pages);
        const summary = await chosenSummary(flags, names);
        return dumpWal(input, { ...given, stats, summary, savePages, hasDetails: flags['bkp-details'] });
      });
    } finally {
      await input.source.close?.();
    }
  }

  /** Asks PostgreSQL for what the options need. Only a cluster has one, and other WAL has other relations. */
  private async lookUpNames(
    place: string | undefined,
    flags: {
      pgdata?: string;
      relation?: string;
      db?: string;
      names: boolean;
      follow: boolean;
      'by-relation': boolean;
    },
  ): Promise<{ relation?: string; names?: Names }> {
    let { relation } = flags;
    const root = place ?? flags.pgdata;
    const isNamed = relation !== undefined && !/^[\d/]*$/.test(relation);
    if (!root || !existsSync(path.join(root, 'cluster.db'))) {
      if (!flags.names) return { relation };
      throw new DbError('USAGE_WAL_FILTER', 'option --names needs a running cluster', {
        hint: 'Name it with -D.',
      });
    }
    if (!isNamed && !flags.names && !flags['by-relation']) return { relation };
    const { defaultServer } = await import('../../src/cluster/default-server.js');
    const { relationNames, resolveRelation } = await import('../../src/inspect/page/relation.js');
    const { promptPassword } = await import('../../src/terminal/progress.js');
    let password: Promise<string> | undefined;
    const ask = (): Promise<string> => (password ??= promptPassword('Password: '));
    const server = (): DefaultServer => defaultServer(this.requireCluster(root))!;
    if (isNamed) {
      const { rel } = await resolveRelation(relation!, server(), flags.db, ask);
      relation = `${rel.spcOid}/${rel.dbOid}/${rel.relNumber}`;
      if (flags.follow)
        this.printNotice(`following file ${relation}; TRUNCATE or a rewrite gives the relation another`);
    }
    if (flags.names) return { relation, names: await relationNames(server(), flags.db, ask) };
    if (!flags['by-relation']) return { relation };
    try {
      // Nobody has asked for the names, so a script must not wait at a prompt.
      return { relation, names: await relationNames(server(), flags.db, async () => password ?? '') };
    } catch (err) {
      if (!isDbError(err)) throw err;
      this.printNotice(`relations are shown by their numbers: ${err.message}`);
      return { relation };
    }
  }
}

type Given = Pick<
  DumpOptions,
  'start' | 'end' | 'matches' | 'quiet' | 'json' | 'signal' | 'write' | 'printNotice'
>;

/** Runs --verify. Its modules are loaded only here: redo and the page store are most of the program. */
async function verify(input: WalInput, given: Given & { base?: string | undefined }): Promise<void> {
  const { isVerified, verifyWal } = await import('../../src/inspect/verify/verify.js');
  const { verifyJson, verifyText } = await import('../../src/inspect/verify/print.js');
  const { terminalProgress } = await import('../../src/terminal/progress.js');
  const progress = terminalProgress(given.printNotice);
  const onProgress = (done: number, total: number | null): void =>
    progress.report({ what: 'verifying', done: kB(done), total: total && kB(total), unit: 'kB of WAL' });
  const report = await verifyWal(input, { ...given, onProgress }).finally(() => progress.end());
  if (!isVerified(report)) process.exitCode = 1;
  await given.write(
    given.json ? `${JSON.stringify(verifyJson(report), null, 2)}\n` : verifyText(report, given.quiet),
  );
}

async function chosenSummary(
  flags: {
    chart: boolean;
    'by-relation': boolean;
    tps: boolean;
    stats?: string;
  },
  names?: Names,
): Promise<WalSummary | undefined> {
  if (!flags.tps && !flags['by-relation'] && !flags.chart) return undefined;
  const { walSummary } = await import('../../src/inspect/wal/summary.js');
  if (flags.tps) return walSummary('tps', 'record');
  if (flags['by-relation']) return walSummary('relation', 'record', names);
  return walSummary('chart', flags.stats === 'rmgr' ? 'rmgr' : 'record');
}

function kB(bytes: number): number {
  return Math.floor(bytes / 1024);
}
