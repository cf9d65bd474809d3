import { AuroraCommand } from '../../src/cli/command.js';
import { slowestFlag, traceFileArg } from '../../src/cli/flags/trace-flags.js';
import { readTrace } from '../../src/engine/trace/file.js';
import { traceReport, traceText, traceWarnings, type TraceReport } from '../../src/inspect/trace/report.js';

export default class TraceShow extends AuroraCommand {
  static override summary = 'Print the breakdown and the slowest requests of a recorded trace.';
  static override examples = ['<%= config.bin %> trace show run.json --slowest 20'];
  static override enableJsonFlag = true;
  static override args = traceFileArg;
  static override flags = slowestFlag;

  async run(): Promise<TraceReport> {
    const { args, flags } = await this.parse(TraceShow);
    const report = traceReport(await readTrace(args.file), flags.slowest);
    this.log(traceText(report));
    for (const line of traceWarnings(report)) this.printNotice(`warning: ${line}`);
    return report;
  }
}
