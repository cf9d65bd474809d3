import { AuroraCommand, clusterFlag, logFilePath } from '../src/cli/command.js';
import {
  waitFlags,
  logFlag,
  newPortFlag,
  serverOptionsFlag,
  silentFlag,
  timeoutFlag,
  stopModeFlag,
} from '../src/cli/flags.js';
import { Interrupt } from '../src/cluster/daemons/interrupt.js';
import { isDbError } from '../src/engine/errors.js';
import { parseServerOptions } from '../src/cli/server-options.js';
import { startCluster } from '../src/cluster/daemons/start.js';
import { watchingStart } from '../src/cli/start-progress.js';
import { warnOfStart } from '../src/cluster/computes/start-warning.js';
import { stopCluster, type StopOptions } from '../src/cluster/daemons/stop.js';

export default class Restart extends AuroraCommand {
  static override summary = 'Stop a cluster and start it again.';
  static override description = `Once the stop has begun, the server always comes up again. If it is not up within --timeout it goes on starting (exit status 1), and after ^C the restart is
finished without waiting for it. --no-wait waits for the stop only, as pg_ctl's does.`;
  static override examples = ['<%= config.bin %> restart -D ./aurora-data'];
  static override flags = {
    ...clusterFlag,
    mode: stopModeFlag({ default: 'fast' }),
    ...newPortFlag,
    ...waitFlags,
    ...timeoutFlag('seconds to wait for each step'),
    ...logFlag,
    ...silentFlag,
    ...serverOptionsFlag(),
  };

  async run(): Promise<void> {
    const { flags } = await this.parse(Restart);
    const say = (line: string): void => {
      if (!flags.silent) this.log(line);
    };
    const root = this.requireCluster(flags.pgdata);
    const timeoutMs = flags.timeout * 1000;
    const { settings, port } = parseServerOptions(flags.options);
    const logFile = logFilePath(flags.log);
    // From the first moment of the stop on, a restart that ended
    // half-way would be an outage: ^C only ends the waiting.
    const enough = new AbortController();
    const interrupt = new Interrupt(() => {
      enough.abort();
      this.note('the restart is finished without waiting for it; another ^C breaks it off');
      interrupt.release();
    });
    try {
      await this.stop({ root, mode: flags.mode, timeoutMs, wait: true, progress: say });
      const wait = flags.wait && !flags['dont-wait'];
      const options = {
        root,
        port: flags.port ?? port,
        timeoutMs,
        wait,
        enough: enough.signal,
        logFile,
        settings,
        progress: say,
      };
      const started = await watchingStart(root, say, () => startCluster(options));
      interrupt.check(`The server is up on port ${started.port}.`);
      if (wait) await warnOfStart(root, (line) => this.note(line));
      say(wait ? `server started on port ${started.port}` : 'server starting');
    } catch (err) {
      if (isDbError(err, 'CLUSTER_TIMEOUT')) interrupt.check(err.hint);
      throw err;
    } finally {
      interrupt.release();
    }
  }

  private async stop(options: StopOptions): Promise<void> {
    const say = options.progress!;
    try {
      await stopCluster(options);
      say('server stopped');
    } catch (err) {
      if (!isDbError(err, 'CLUSTER_NOT_RUNNING')) throw err;
      say('server was not running; starting it anyway');
    }
  }
}
