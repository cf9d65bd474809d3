/** The operations of a ClusterManager on the log files of this host's daemons and servers. */
import type { LogFile, ReadLogsOptions } from '../status/log-files.js';
import type { Scope } from './operation.js';

export class Logs {
  constructor(private readonly scope: Scope) {}

  /**
   * Lists all logs, or those with these names or kinds (storage, compute, postgresql). Throws USAGE_LOG.
   */
  async list(names: readonly string[] = []): Promise<LogFile[]> {
    const { chooseLogs, logFiles } = await import('../status/log-files.js');
    return chooseLogs(logFiles(this.scope.root), names);
  }

  /** Passes the last lines of logs that list() has returned to `show`, in order of time. */
  async read(logs: readonly LogFile[], options: ReadLogsOptions): Promise<void> {
    await (await import('../status/log-files.js')).readLogs(logs, options);
  }
}
