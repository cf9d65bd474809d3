import { AuroraCommand } from '../src/cli/command.js';
import {
  dropServiceLinks,
  prepareEnvironment,
  serveFlags,
  serveSettings,
} from '../src/cli/serve/serve-settings.js';
import { Output } from '../src/serve/output.js';

/** A restart does not repair a setting. */
const EXIT_SETTINGS = 2;

export default class Serve extends AuroraCommand {
  static override summary = 'Run this host of a cluster in the foreground, for systemd or a container.';
  static override description = `Starts the host's daemons and a gateway, restarts them when they die, and writes their logs and PostgreSQL's to standard output. SIGTERM and SIGINT stop the host: it hands its primaries over to other hosts, lets the gateway's sessions end, and stops its daemons; a second signal stops them at once. SIGHUP reloads PostgreSQL's settings. The exit status is 0 after a stop, 2 for invalid settings, and 1 otherwise.

With an empty directory and no peers it makes a cluster. Hosts with the same --peers and secret form one cluster, in any order of starting. They make a new one only when all of them say that they have none. A host whose directory is empty, older, moved or copied takes its own place again.

A new cluster takes POSTGRES_PASSWORD, POSTGRES_USER, POSTGRES_DB, POSTGRES_INITDB_ARGS, their _FILE forms and POSTGRES_HOST_AUTH_METHOD from the environment, and runs initialization scripts, as PostgreSQL's container image does. Its databases are UTF-8, unless POSTGRES_INITDB_ARGS says otherwise. PGDATA and POSTGRES_INITDB_WALDIR have no effect.

Arguments after -- are options for each PostgreSQL on this host, such as -c NAME=VALUE.`;
  static override examples = [
    'POSTGRES_PASSWORD=secret <%= config.bin %> serve -D ./aurora-data',
    '<%= config.bin %> serve -D ./aurora-data --password-file ./password --init-dir ./schema -- -c wal_level=logical',
    '<%= config.bin %> serve -D ./aurora-data --peers db1,db2,db3 --secret-file ./peer-secret --password-file ./password',
  ];
  static override flags = serveFlags;

  protected override failureStatus = EXIT_SETTINGS;
  protected override syncsMain = false;

  async run(): Promise<void> {
    dropServiceLinks();
    const end = this.argv.includes('--') ? this.argv.indexOf('--') : this.argv.length;
    const serverWords = this.argv.slice(end + 1);
    const { flags } = await this.parse(Serve, this.argv.slice(0, end));
    const output = new Output((text) => process.stdout.write(text));
    const settings = serveSettings(this.requireCluster(flags.pgdata), flags, serverWords, output.say);
    prepareEnvironment(flags, settings);
    this.failureStatus = 1;
    const { Host } = await import('../src/serve/serve.js');
    const host = new Host(settings, output);
    // A reader of the output that has gone must not end the host.
    process.stdout.removeAllListeners('error').on('error', () => undefined);
    for (const signal of ['SIGTERM', 'SIGINT']) process.on(signal, () => host.stop());
    process.on('SIGHUP', () => host.reload());
    await host.run();
  }
}
