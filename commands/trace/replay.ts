import { Flags } from '@oclif/core';
import { AuroraCommand, clusterFlag } from '../../src/cli/command.js';
import { positiveNumber, traceFileArg } from '../../src/cli/flags/trace-flags.js';
import { printable } from '../../src/base/printable.js';
import { Interrupt } from '../../src/cluster/operation/interrupt.js';
import { readTrace } from '../../src/engine/trace/file.js';
import { replayTrace, type ReplayReport } from '../../src/inspect/trace/replay.js';
import { replayText } from '../../src/inspect/trace/report.js';

export default class TraceReplay extends AuroraCommand {
  static override summary =
    'Send the page requests of a trace to the storage nodes again, without PostgreSQL.';
  static override description = `Only the storage nodes of the traced cluster need to run. The requests are those that reached a node, for reads and for read-ahead. Commits are not replayed, and nothing is changed.

Exit status: 1 if a request failed.`;
  static override examples = ['<%= config.bin %> trace replay run.json --speed max --jobs 8'];
  static override enableJsonFlag = true;
  static override args = traceFileArg;
  static override flags = {
    ...clusterFlag,
    speed: Flags.string({
      description: '1 keeps the recorded times, 2 is twice as fast, and max does not wait',
      helpValue: 'FACTOR',
      default: '1',
    }),
    jobs: Flags.integer({
      char: 'j',
      description: 'the most requests at once',
      helpValue: 'N',
      min: 1,
      max: 256,
      default: 16,
    }),
  };

  async run(): Promise<ReplayReport> {
    const { args, flags } = await this.parse(TraceReplay);
    const speed = flags.speed === 'max' ? Infinity : positiveNumber('speed', flags.speed, 1000);
    const root = this.requireCluster(flags.pgdata);
    const trace = await readTrace(args.file);
    const interrupt = new Interrupt();
    const warn = (line: string): void => this.printNotice(`warning: ${line}`);
    const options = { speed, jobs: flags.jobs, signal: interrupt.signal, warn };
    const report = await replayTrace(root, trace, options).finally(() => interrupt.release());
    this.log(replayText(report));
    if (report.firstFailure !== null) {
      warn(printable(`${report.failed} requests failed; the first: ${report.firstFailure}`));
      process.exitCode = 1;
    }
    return report;
  }
}
