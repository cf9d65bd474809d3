/** The base class of the commands for branches, which work on a cluster's directory or through an API server. */
import { Flags } from '@oclif/core';
import type { BranchService, RemoteBranches } from '../api/client/branches.js';
import { DbError } from '../base/errors.js';
import { ClusterCommand } from './cluster-command.js';
import { directoryFlag } from './command.js';
import { apiKey } from './flags/input-files.js';

export const placeFlags = {
  ...directoryFlag,
  api: Flags.string({
    description: 'use the API server at this URL instead of a directory, with the key in AURORA_API_KEY',
    helpValue: 'URL',
  }),
};

interface Place {
  readonly pgdata: string | undefined;
  readonly api: string | undefined;
}

export abstract class BranchCommand extends ClusterCommand {
  protected async branches(place: Place): Promise<BranchService> {
    return (await this.remote(place)) ?? this.cluster(place.pgdata).branches;
  }

  /** Null without --api. It overrides AURORA_HOME, but not -D. */
  protected async remote({ api: url, pgdata }: Place): Promise<RemoteBranches | null> {
    if (url === undefined) return null;
    if (pgdata !== process.env['AURORA_HOME'] && pgdata !== undefined)
      throw new DbError('USAGE_OPTION', 'options -D and --api cannot be used together');
    return new (await import('../api/client/branches.js')).RemoteBranches({
      url,
      key: process.env['AURORA_API_KEY'] ?? apiKey(),
    });
  }
}
