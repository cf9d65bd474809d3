import { Flags } from '@oclif/core';
import { serveApi } from '../src/api/server/serve.js';
import { addressFlag } from '../src/cli/flags/address-flag.js';
import { AuroraCommand, directoryFlag } from '../src/cli/command.js';
import { daemonLogger, logCrashes, LogOutput } from '../src/base/daemon/daemon-log.js';

export default class Api extends AuroraCommand {
  static override summary = 'Serve the HTTP API, with which other hosts manage branches.';
  static override description = `Runs in the foreground until SIGINT or SIGTERM, and logs each request to standard output. SIGHUP reads the certificate again. Every request needs a key from "aurora api key create".

The API is the part of Neon's API v2 that CI jobs use, at /api/v2. The commands for branches use it with --api URL. See docs/use/API.md.`;
  static override examples = [
    '<%= config.bin %> api --listen 127.0.0.1:8080 -D ./aurora-data',
    '<%= config.bin %> api --listen 0.0.0.0:8443 --tls-cert api.crt --tls-key api.key -D ./aurora-data',
  ];
  static override flags = {
    ...directoryFlag,
    listen: addressFlag({
      description: 'address to listen on; any but a loopback address needs TLS',
      required: true,
    }),
    'tls-cert': Flags.string({
      description: "file with the server's certificate and its chain (PEM)",
      helpValue: 'FILE',
      dependsOn: ['tls-key'],
    }),
    'tls-key': Flags.string({
      description: 'file with its private key (PEM)',
      helpValue: 'FILE',
      dependsOn: ['tls-cert'],
    }),
    gateway: addressFlag({
      description:
        "a gateway for all branches, for connection URIs to name (default: one that runs here, or else each branch's own port)",
    }),
    'gateway-domain': Flags.string({
      description: "that gateway's --domain, for the hosts of endpoints (default: each branch's own port)",
      helpValue: 'DOMAIN',
      dependsOn: ['gateway'],
      parse: async (input) => {
        const domain = input.replace(/^\*?\./, '');
        if (/^[\w-]+(\.[\w-]+)*\.?$/.test(domain)) return domain;
        throw new Error(`invalid domain "${input}": use a host name without a port, such as db.example.org`);
      },
    }),
    project: Flags.string({
      description: 'ID of the project, as in NEON_PROJECT_ID',
      default: 'aurora',
      helpValue: 'ID',
      parse: async (input) => {
        if (/^[a-z0-9-]{1,60}$/.test(input)) return input;
        throw new Error(`invalid project ID "${input}": use 1 to 60 lower-case letters, digits or "-"`);
      },
    }),
    'max-branches': Flags.integer({
      description: 'refuse to create a branch when there are this many',
      default: 50,
      min: 1,
      helpValue: 'N',
    }),
    'max-rate': Flags.integer({
      description: 'requests a minute for each key',
      default: 1200,
      min: 1,
      helpValue: 'N',
    }),
  };

  async run(): Promise<void> {
    const { flags } = await this.parse(Api);
    const { 'tls-cert': certFile, 'tls-key': keyFile } = flags;
    const log = daemonLogger('api', 'info', {}, new LogOutput());
    logCrashes(log);
    const options = {
      root: this.requireCluster(flags.pgdata),
      listen: flags.listen,
      tls: certFile === undefined ? null : { certFile, keyFile: keyFile! },
      gateway: flags.gateway ? { ...flags.gateway, domain: flags['gateway-domain'] } : null,
      projectId: flags.project,
      branchesMax: flags['max-branches'],
      rate: flags['max-rate'],
      log,
    };
    await this.exitWithCluster(options.root);
    // The server accepts requests while it cleans up after a crash, so signals are kept until it has done that.
    const stopped = new Promise<void>((resolve) => {
      // A second signal ends the process at once.
      const stop = (): void => {
        process.off('SIGINT', stop).off('SIGTERM', stop);
        resolve();
      };
      process.on('SIGINT', stop).on('SIGTERM', stop);
    });
    let isReloadDue = false;
    process.on('SIGHUP', () => (isReloadDue = true));
    await serveApi(options, async ({ reload }) => {
      process.on('SIGHUP', reload);
      if (isReloadDue) reload();
      await stopped;
      log.info('stopping');
    });
  }
}
