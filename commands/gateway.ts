import { existsSync } from 'node:fs';
import { Flags } from '@oclif/core';
import { addressFlag } from '../src/cli/flags/address-flag.js';
import { AuroraCommand, clusterFlag } from '../src/cli/command.js';
import {
  accessByFlags,
  accessByDirectory,
  branchesByDirectory,
  withDirectory,
} from '../src/cli/gateway-access.js';
import { secondsFlag } from '../src/cli/flags/inspect-flags.js';
import { silentFlag } from '../src/cli/flags/flags.js';
import { givenTls } from '../src/cli/flags/new-cluster-flags.js';
import { volumeFlags } from '../src/cli/flags/storage-flags.js';
import { loadPolicy } from '../src/engine/lab/own-policy.js';
import { GatewayCertificate } from '../src/gateway/certificate.js';
import { guardedBalance } from '../src/gateway/routing.js';
import { runGateway } from '../src/gateway/run.js';
import { GatewayRecord } from '../src/gateway/record.js';
import { superviseGateway, workerRestarts } from '../src/gateway/supervisor.js';
import { isRestartOn } from '../src/base/daemon/restart-policy.js';
import { TrackedBranch } from '../src/cluster/branches/registry/tracked-branch.js';
import { clusterLayout } from '../src/cluster/directory/layout.js';

/** Beside computes and storage nodes on the same host, whose ports begin at 5432. */
const DEFAULT_PORT = 6432;

const PORT = { min: 1, max: 65_535, helpValue: 'PORT' };

const timed = (line: string): string => `${new Date().toISOString()} ${line}`;

export default class Gateway extends AuroraCommand {
  static override summary = 'Route clients to the primary and the replicas, wherever they run.';
  static override description = `Runs in the foreground until SIGINT or SIGTERM; the process that serves is restarted when it dies. Clients that connect to --port reach the primary, those that connect to --read-port a replica. After a failover they reach the new primary by the same address; sessions on a primary that was replaced, or is cut off from the storage nodes, are ended. While there is no primary, clients wait.

It asks the storage nodes where the computes are: the nodes of a cluster's directory, or those named with --join. It has no state, so any number of gateways may run. Bytes are passed on as they are, TLS included. PostgreSQL sees each client's own address, so pg_hba.conf applies as on its own port.

With --branches it serves all branches on the same two ports. Each client must name its branch, main too: by the user name ROLE.LABEL, by options=branch=NAME, by options=endpoint=LABEL, or over TLS by a host name below --domain. TLS then ends at the gateway. While it runs, the URLs of branches lead to it.

With --sql-port it also serves Neon's serverless driver: SQL over HTTP, and PostgreSQL's protocol over WebSocket. That port needs --ssl-cert unless --listen is a loopback address.`;
  static override examples = [
    '<%= config.bin %> gateway -D ./aurora-data',
    '<%= config.bin %> gateway -D ./aurora-data --branches --domain db.example.org --ssl-cert server.crt --ssl-key server.key',
    '<%= config.bin %> gateway -D ./aurora-data --branches --sql-port 4444',
    '<%= config.bin %> gateway --listen 0.0.0.0 --join 10.0.0.1:5431,10.0.0.2:5431 --secret-file ./secret --volume 0d5f... --tls-ca ca.crt --tls-cert tool.pem --tls-key tool.pem',
  ];
  static override flags = {
    ...clusterFlag,
    listen: Flags.string({
      description: 'address to listen on; 0.0.0.0 is all of them',
      default: '127.0.0.1',
      helpValue: 'ADDRESS',
    }),
    port: Flags.integer({
      char: 'p',
      description: 'port for clients that write',
      default: DEFAULT_PORT,
      ...PORT,
    }),
    'read-port': Flags.integer({
      description: 'port for clients that only read',
      default: DEFAULT_PORT + 1,
      ...PORT,
    }),
    'http-port': Flags.integer({
      description:
        'port for /health (200 when there is a primary), /live, /ready and /metrics (default: none)',
      ...PORT,
    }),
    branches: Flags.boolean({
      description: 'serve all branches, to clients that name one',
      exclusive: ['branch', 'join'],
    }),
    advertise: addressFlag({
      description:
        'with --branches: its address in the URLs of branches (default: --listen and --port; --domain, unless it listens on loopback)',
      dependsOn: ['branches'],
    }),
    'no-announce': Flags.boolean({
      description: 'with --branches: the URLs of branches do not lead to this gateway',
      dependsOn: ['branches'],
      exclusive: ['advertise'],
    }),
    'ssl-cert': Flags.string({
      description:
        'with --branches: file with the certificate for clients (default: that of the main branch, if it has ssl=on)',
      helpValue: 'FILE',
      dependsOn: ['branches', 'ssl-key'],
    }),
    'ssl-key': Flags.string({
      description: "file with that certificate's private key",
      helpValue: 'FILE',
      dependsOn: ['ssl-cert'],
    }),
    domain: Flags.string({
      description: 'the host name dev.DOMAIN names the branch "dev"',
      helpValue: 'DOMAIN',
      dependsOn: ['ssl-cert'],
    }),
    'sql-port': Flags.integer({
      description: 'with --branches: port for SQL over HTTP and WebSocket (default: none)',
      dependsOn: ['branches'],
      ...PORT,
    }),
    'sql-origin': Flags.string({
      description: 'origin of web pages that may use --sql-port; may be repeated (default: none)',
      helpValue: 'URL',
      multiple: true,
      dependsOn: ['sql-port'],
    }),
    'sql-pool-size': Flags.integer({
      description: 'maximum number of sessions on each branch for SQL over HTTP',
      default: 20,
      min: 1,
      max: 10_000,
      helpValue: 'N',
    }),
    'sql-max-size': Flags.integer({
      description: 'maximum size of a request or result on --sql-port, in MiB',
      default: 16,
      min: 1,
      max: 64,
      helpValue: 'MIB',
    }),
    'wait-primary': secondsFlag({
      description: 'time that clients wait while there is no server for them',
      default: 30,
      min: 0,
      max: 3600,
    }),
    'max-lag': secondsFlag({
      description: 'readers are not sent to replicas that are further behind',
      default: 10,
      min: 0,
      max: 86_400,
    }),
    'max-connections': Flags.integer({
      description: 'maximum number of clients',
      default: 1000,
      min: 1,
      max: 60_000,
      helpValue: 'N',
    }),
    balance: Flags.string({
      description:
        'module with a policy of your own that chooses a reader for each client (docs/research/LAB.md)',
      helpValue: 'FILE',
    }),
    drain: secondsFlag({
      description: 'time that sessions may continue after SIGTERM; a second signal ends them at once',
      default: 20,
      min: 0,
      max: 86_400,
    }),
    join: Flags.string({ description: 'storage nodes of the volume to ask', helpValue: 'HOST:PORT[,...]' }),
    'secret-file': volumeFlags['secret-file'],
    volume: volumeFlags.volume,
    'tls-ca': volumeFlags['tls-ca'],
    'tls-cert': Flags.string({
      description: "file with the gateway's certificate, of any member",
      helpValue: 'FILE',
      dependsOn: ['tls-ca'],
    }),
    'tls-key': volumeFlags['tls-key'],
    ...silentFlag,
  };

  async run(): Promise<void> {
    const { flags, raw } = await this.parse(Gateway);
    if (flags['sql-port'] === undefined && workerRestarts() === null)
      this.warnOfIgnored(raw, ['sql-pool-size', 'sql-max-size'], 'without --sql-port');
    if (flags.join === undefined) await this.exitWithCluster(this.requireCluster(flags.pgdata));
    if (workerRestarts() === null && isRestartOn()) {
      const warn = (line: string): void => this.printNotice(timed(`warning: ${line}`));
      const dir = flags.join === undefined ? this.requireCluster(flags.pgdata) : null;
      const branch = dir !== null && existsSync(clusterLayout(dir).manifest) ? TrackedBranch.at(dir) : null;
      const dirNow = (): string => branch?.current?.root ?? dir!;
      const address = { host: flags.listen, port: flags.port };
      const record =
        dir === null ? null : new GatewayRecord(() => clusterLayout(dirNow()).run, address, warn);
      const args = (): string[] => ['gateway', ...(branch ? withDirectory(this.argv, dirNow()) : this.argv)];
      process.exitCode = await superviseGateway(args, record, warn);
      return;
    }
    const access =
      flags.join === undefined
        ? accessByDirectory(this.requireCluster(flags.pgdata))
        : accessByFlags({
            join: flags.join,
            secretFile: flags['secret-file'],
            volumeId: flags.volume,
            tls: givenTls(flags['tls-ca'], flags['tls-cert'], flags['tls-key']),
          });
    const say = (line: string): void => this.printer(flags)(timed(line));
    const { 'ssl-cert': certFile, 'ssl-key': keyFile, 'sql-port': sqlPort } = flags;
    await runGateway({
      access,
      branches: flags.branches
        ? {
            source: branchesByDirectory(this.requireCluster(flags.pgdata), say),
            certificate: certFile === undefined ? null : new GatewayCertificate(certFile, keyFile!, say),
            domain: flags.domain?.replace(/^\*?\./, '') ?? null,
            announce: flags['no-announce']
              ? undefined
              : {
                  runDir: clusterLayout(this.requireCluster(flags.pgdata)).run,
                  advertise: flags.advertise ?? null,
                },
            sql:
              sqlPort === undefined
                ? undefined
                : {
                    port: sqlPort,
                    origins: flags['sql-origin'] ?? [],
                    poolSize: flags['sql-pool-size'],
                    bytesMax: flags['sql-max-size'] * 2 ** 20,
                  },
          }
        : undefined,
      host: flags.listen,
      port: flags.port,
      readPort: flags['read-port'],
      httpPort: flags['http-port'] ?? null,
      waitMs: flags['wait-primary'] * 1000,
      lagMsMax: flags['max-lag'] * 1000,
      connectionsMax: flags['max-connections'],
      drainMs: flags.drain * 1000,
      balance:
        flags.balance === undefined
          ? undefined
          : guardedBalance(loadPolicy(flags.balance), flags.balance, say),
      say,
    });
  }
}
