import { Flags } from '@oclif/core';
import { AuroraCommand, clusterFlag, managerOf } from '../src/cli/command.js';
import { clientFlags } from '../src/cli/flags/client-flags.js';
import { defaultServer } from '../src/cluster/default-server.js';
import { resolveConnection, type ServerAddress } from '../src/pgwire/client/options.js';
import { ASLEEP, PING, PING_WORDS, ping, type PingResult } from '../src/pgwire/ping.js';
import { TIMEOUT_SECONDS_MAX } from '../src/base/timers.js';

const { host, port, username } = clientFlags;

interface ReadyReport {
  /** Among several servers, the one that answered best. */
  host: string;
  port: number;
  ready: boolean;
  /** accepting connections; asleep, ready to wake; rejecting connections; no response. */
  answer: string;
}

/** The sleeping compute knows nothing of the storage nodes, without which it cannot wake. */
async function canWake(root: string): Promise<boolean> {
  return (await (await managerOf(root)).status()).cannotCommit === null;
}

export default class Isready extends AuroraCommand {
  static override summary = 'Check whether a server accepts connections.';
  static override description = `As pg_isready. The server is that of the flags, else of the environment (PGHOST, PGPORT), else of the cluster that -D or
AURORA_HOME names; of several, the first that accepts connections. No valid user name or password is needed.

Exit status: 0 it accepts connections, or is asleep (and stays so), 1 it rejects them (while it starts, say) or could not wake, 2 no response, 3 no attempt was made (wrong options, say).`;
  static override examples = [
    '<%= config.bin %> isready -D ./aurora-data',
    '<%= config.bin %> isready -h db.example.org -t 10 -q && echo ready',
  ];
  static override enableJsonFlag = true;
  static override flags = {
    ...clusterFlag,
    host,
    port,
    username,
    dbname: Flags.string({
      char: 'd',
      description: 'database name, or a connection string',
      helpValue: 'DBNAME',
    }),
    quiet: Flags.boolean({ char: 'q', description: 'print nothing; only set the exit status' }),
    timeout: Flags.integer({
      char: 't',
      description: 'seconds to wait for an answer; 0 is for ever',
      default: 3,
      min: 0,
      max: TIMEOUT_SECONDS_MAX,
      helpValue: 'SECONDS',
    }),
  };

  async run(): Promise<ReadyReport> {
    this.failureStatus = PING.noAttempt;
    const { flags } = await this.parse(Isready);
    const options = { host: flags.host, port: flags.port, user: flags.username, dbname: flags.dbname };
    const ours = defaultServer(flags.pgdata);
    const { servers, user, database } = resolveConnection(options, process.env, ours);
    let best: { server: ServerAddress; result: PingResult; answer: string } | undefined;
    for (const server of servers) {
      const at = { host: server.hostaddr ?? server.host, port: server.port, user, database };
      let said = await ping(at, flags.timeout * 1000);
      const isOurs = server.host === ours?.host && server.port === ours.port;
      if (said === ASLEEP && isOurs && !(await canWake(flags.pgdata!))) said = PING.rejecting;
      const result = said === ASLEEP ? PING.accepting : said;
      const answer = said === ASLEEP ? said : PING_WORDS[said];
      if (best === undefined || result < best.result) best = { server, result, answer };
      if (result === PING.accepting) break;
    }
    const { server, result, answer } = best!;
    if (!flags.quiet) this.log(`${server.host}:${server.port} - ${answer}`);
    process.exitCode = result;
    return { host: server.host, port: server.port, ready: result === PING.accepting, answer };
  }
}
