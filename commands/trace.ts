import { accessSync, constants, statSync } from 'node:fs';
import path from 'node:path';
import { Flags } from '@oclif/core';
import { ClusterCommand } from '../src/cli/cluster-command.js';
import { clusterFlag } from '../src/cli/command.js';
import { positiveNumber, slowestFlag } from '../src/cli/flags/trace-flags.js';
import { DbError, errnoWords } from '../src/base/errors.js';
import { Interrupt } from '../src/cluster/operation/interrupt.js';
import { Trace } from '../src/engine/trace/trace.js';
import { LIMIT_DEFAULT, LIMIT_MAX } from '../src/engine/trace/types.js';
import { traceReport, traceText, traceWarnings, type TraceReport } from '../src/inspect/trace/report.js';
import { pause } from '../src/base/timers.js';

const SECONDS_MAX = 86_400;

export default class TraceRecord extends ClusterCommand {
  static override summary = 'Record page reads and commits, and show where their time goes.';
  static override description = `Records on a running compute, and prints the time of each stage across PostgreSQL, the compute and the storage nodes, and the slowest requests. ^C ends the recording early.

The file opens in Perfetto (ui.perfetto.dev), and is the input of "aurora trace show" and "aurora trace replay". It has names of files, block numbers, LSNs and times, and no rows or SQL.`;
  static override examples = [
    '<%= config.bin %> trace --seconds 5',
    '<%= config.bin %> trace --seconds 30 --sample 0.01 -o run.json',
  ];
  static override enableJsonFlag = true;
  static override flags = {
    ...clusterFlag,
    compute: Flags.string({ description: 'the compute to trace', helpValue: 'NAME', default: 'primary' }),
    seconds: Flags.string({ description: 'how long to record', helpValue: 'SECS', default: '10' }),
    sample: Flags.string({
      description: 'the share of requests to record',
      helpValue: 'SHARE',
      default: '1',
    }),
    limit: Flags.integer({
      description: 'end after this many events',
      helpValue: 'N',
      min: 1,
      max: LIMIT_MAX,
      default: LIMIT_DEFAULT,
    }),
    output: Flags.string({ char: 'o', description: 'write the trace to this file', helpValue: 'FILE' }),
    ...slowestFlag,
  };

  async run(): Promise<TraceReport> {
    const { flags } = await this.parse(TraceRecord);
    const ms = 1000 * positiveNumber('seconds', flags.seconds, SECONDS_MAX);
    const options = { sample: positiveNumber('sample', flags.sample, 1), limit: flags.limit };
    if (flags.output !== undefined) assertWritable(flags.output);
    const { computes } = this.cluster(flags.pgdata);
    const interrupt = new Interrupt();
    const record = (ended: AbortSignal): Promise<unknown> => {
      if (process.stderr.isTTY) this.printNotice(`recording for ${flags.seconds} s`);
      return pause(ms, AbortSignal.any([ended, interrupt.signal]));
    };
    const trace = new Trace(
      await computes.trace(flags.compute, options, record).finally(() => interrupt.release()),
    );
    if (flags.output !== undefined) await trace.save(flags.output);
    const report = traceReport(trace, flags.slowest);
    this.log(traceText(report));
    for (const line of traceWarnings(report)) this.printNotice(`warning: ${line}`);
    return report;
  }
}

/** A recording cannot be repeated, so this is checked first. Throws TRACE_FILE. */
function assertWritable(file: string): void {
  let why: string | null = null;
  try {
    accessSync(path.dirname(path.resolve(file)), constants.W_OK);
    if (file === '' || statSync(file, { throwIfNoEntry: false })?.isFile() === false)
      why = 'it is not a regular file';
  } catch (err) {
    why = errnoWords(err);
  }
  if (why !== null)
    throw new DbError('TRACE_FILE', `cannot write the trace to "${file}": ${why}`, { reaction: 'usage' });
}
