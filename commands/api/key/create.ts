import { Args, Flags } from '@oclif/core';
import { createKey } from '../../../src/api/store/cluster-keys.js';
import type { NewApiKey } from '../../../src/api/store/keys.js';
import { lifetimeFlag } from '../../../src/cli/flags/branch-flags.js';
import { AuroraCommand, directoryFlag } from '../../../src/cli/command.js';

export default class ApiKeyCreate extends AuroraCommand {
  static override summary = 'Create a key for the HTTP API, and print it.';
  static override description = `Only a hash is stored, so the key cannot be shown again. It is valid on all hosts of the cluster.

A key without --restricted can do everything that the database superuser can. Give CI jobs a restricted one: it can create branches from any branch and so read all data, but it cannot change main, its kept states or protected branches, and gets no superuser's password.`;
  static override examples = [
    '<%= config.bin %> api key create ci --restricted --expires 90d -D ./aurora-data',
    '<%= config.bin %> api key create admin -D ./aurora-data',
  ];
  static override args = { name: Args.string({ description: 'name of the key', required: true }) };
  static override flags = {
    ...directoryFlag,
    restricted: Flags.boolean({ description: 'bar it from main and from protected branches' }),
    expires: lifetimeFlag({
      description: 'refuse it after this time or date, e.g. 8h, 90d or 2027-01-01 (default: never)',
    }),
  };
  static override enableJsonFlag = true;

  async run(): Promise<NewApiKey> {
    const { args, flags } = await this.parse(ApiKeyCreate);
    const options = { isRestricted: flags.restricted, expiresAt: flags.expires };
    const created = await createKey(this.requireCluster(flags.pgdata), args.name, options, this.printNotice);
    this.log(created.key);
    return created;
  }
}
