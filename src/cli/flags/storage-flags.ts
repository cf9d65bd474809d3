/**
 * Flags about storage nodes: members of a volume, access to them, their history window and their addresses.
 */
import path from 'node:path';
import { Flags } from '@oclif/core';
import { DbError } from '../../base/errors.js';
import { COPIES_MAX, COPIES_MIN } from '../../engine/placement/placement.js';
import { endpointOf } from '../../storage/config.js';
import { directoryFlag } from '../command.js';
import { bytesOf, durationOf, silentFlag, timeoutFlag } from './flags.js';

/** Flags of the commands that change the members of a volume. */
export const changeFlags = {
  ...directoryFlag,
  ...timeoutFlag('seconds to wait; finished steps are kept, and the same command continues from there', 3600),
  force: Flags.boolean({ description: 'also when copies are then not spread evenly over the zones' }),
  ...silentFlag,
};

/** --wal-dir, also under the name that PostgreSQL's initdb has for it. */
export const walDirFlag = Flags.custom<string>({
  aliases: ['waldir'],
  description: "directory for the storage nodes' WAL, on a device of its own; each node gets a subdirectory",
  helpValue: 'DIR',
  parse: async (input) => {
    if (input === '') throw new Error('expected the name of a directory');
    return path.resolve(input);
  },
});

export const copiesFlag = Flags.integer({
  description: 'keep each page on only N storage nodes, in different zones, so that more nodes add capacity',
  min: COPIES_MIN,
  max: COPIES_MAX,
  helpValue: 'N',
});

export const newNodeFlags = {
  'wal-dir': walDirFlag({ exclusive: ['address'] }),
  zone: Flags.string({ description: 'zone of the new node (default: the emptiest)', helpValue: 'ZONE' }),
  address: Flags.string({
    description: 'address of a node that runs elsewhere (aurora storage start --join)',
    helpValue: 'HOST:PORT',
  }),
};

/** Flags for a process that has no cluster directory: the credentials for the members that --join names. */
export const volumeFlags = {
  'secret-file': Flags.string({
    description: "file with the cluster's secret",
    helpValue: 'FILE',
    dependsOn: ['join'],
  }),
  volume: Flags.string({
    description: 'id of the volume (see aurora status)',
    helpValue: 'VOLUME',
    dependsOn: ['join'],
  }),
  'tls-ca': Flags.string({
    description: "file with the certificate of the cluster's authority (see aurora cert issue)",
    helpValue: 'FILE',
    dependsOn: ['join', 'tls-cert', 'tls-key'],
  }),
  'tls-key': Flags.string({
    description: 'file with its private key; may be the same',
    helpValue: 'FILE',
    dependsOn: ['tls-ca'],
  }),
};

export const deleteDataFlag = {
  'delete-data': Flags.boolean({ description: 'delete the directory of the removed node' }),
};

/** Throws USAGE_ADDRESS. */
export function addressOf(text: string): { host: string; port: number } {
  const endpoint = endpointOf(text);
  if (endpoint) return endpoint;
  throw new DbError('USAGE_ADDRESS', `invalid address "${text}"`, { hint: 'Write it as HOST:PORT.' });
}

/**
 * With a shorter window, a brief stall of a daemon could make nodes discard pages that a compute still needs.
 */
const WINDOW_MS_MIN = 60_000;
const BYTES_MIN = 64 * 1024 ** 2;

export const historyFlags = {
  'history-window': Flags.custom<number>({
    description: 'how long history is kept, e.g. 30min, 12h or 7d',
    helpValue: 'TIME',
    parse: async (input) => {
      const ms = durationOf(input);
      if (ms >= WINDOW_MS_MIN && Number.isSafeInteger(ms)) return ms;
      throw new Error(`invalid history window "${input}": use 1min or more, in s, min, h or d`);
    },
  })(),
  'history-bytes': Flags.custom<number>({
    description: 'maximum WAL that history may span, e.g. 20GB',
    helpValue: 'SIZE',
    parse: async (input) => {
      const bytes = bytesOf(input);
      if (bytes >= BYTES_MIN && Number.isSafeInteger(bytes)) return bytes;
      throw new Error(`invalid history size "${input}": use 64MB or more, in MB, GB or TB`);
    },
  })(),
};

/** Gossip needs a few seconds to agree that a node is dead, and a restart should not move its pages. */
const REPLACE_AFTER_MS_MIN = 10_000;

/** The settings of a spread cluster, which hold for all of its branches. */
export const placementFlags = {
  copies: { ...copiesFlag, exclusive: ['branch'] },
  'replace-after': Flags.custom<number>({
    description:
      'how long a node must be dead before others take over its pages and its vote (at first: 10min)',
    helpValue: 'TIME',
    exclusive: ['branch'],
    parse: async (input) => {
      const ms = durationOf(input);
      if (ms >= REPLACE_AFTER_MS_MIN && Number.isSafeInteger(ms)) return ms;
      throw new Error(`invalid delay "${input}": use 10s or more, in s, min, h or d`);
    },
  })(),
  balancer: Flags.string({
    description: 'stop or continue moving pages, and replacing dead nodes',
    options: ['pause', 'resume'],
    exclusive: ['branch'],
  }),
};

/** --listen and --advertise, for the commands that set the address of a host's daemons. */
export const networkFlags = {
  listen: Flags.string({
    description:
      'address that storage nodes and PostgreSQL listen on, for other hosts, too; * for all (default: this host alone)',
    helpValue: 'ADDRESS',
  }),
  advertise: Flags.string({
    description:
      'name or address that other hosts reach this one at, and the port from which on storage nodes listen (default, if --listen is given: its address, 5440)',
    helpValue: 'HOST[:PORT]',
  }),
};
