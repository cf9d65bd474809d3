import { ClusterCommand } from '../src/cli/cluster-command.js';
import { clusterFlag, logFilePath } from '../src/cli/command.js';
import {
  waitFlags,
  logFlag,
  newBindirFlag,
  newPortFlag,
  serverOptionsFlag,
  silentFlag,
  timeoutFlag,
  stopModeFlag,
} from '../src/cli/flags/flags.js';
import { parseServerOptions } from '../src/cli/flags/server-options.js';
import { terminalProgress } from '../src/terminal/progress.js';

export default class Restart extends ClusterCommand {
  static override summary = 'Stop a cluster and start it again.';
  static override description =
    "PostgreSQL's programs, the cluster's files, a new port and the values in --options are checked before the stop, except for whether there is enough memory. Once the stop has begun, the server is always started again. If it is not up within --timeout, it continues to start and the exit status is 1. After ^C, the command finishes the restart but does not wait for the server. As with pg_ctl, --no-wait waits only for the stop, and without --options the running server keeps those that it was started with.";
  static override examples = ['<%= config.bin %> restart -D ./aurora-data'];
  static override flags = {
    ...clusterFlag,
    mode: stopModeFlag({ default: 'fast' }),
    ...newPortFlag,
    ...newBindirFlag,
    ...waitFlags,
    ...timeoutFlag('seconds to wait for each step'),
    ...logFlag,
    ...silentFlag,
    ...serverOptionsFlag(),
  };

  async run(): Promise<void> {
    const { flags } = await this.parse(Restart);
    const say = this.printer(flags);
    const cluster = this.cluster(flags.pgdata);
    const { settings, port } = parseServerOptions(flags.options);
    const wait = flags.wait && !flags['dont-wait'];
    const started = await cluster.restart({
      mode: flags.mode,
      port: flags.port ?? port,
      pgBindir: flags['pg-bindir'],
      ...this.reporting(flags),
      wait,
      logFile: logFilePath(flags.log),
      settings: flags.options === undefined ? undefined : settings,
      meter: terminalProgress(say),
      onCancelled: () =>
        this.printNotice('finishing the restart without waiting for the server; press ^C again to abort'),
    });
    say(wait ? `server started on port ${started.port}` : 'server starting');
  }
}
