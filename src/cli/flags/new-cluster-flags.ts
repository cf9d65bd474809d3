/** Flags of a new cluster, shared by `aurora initdb`, `aurora import` and `aurora restore`. */
import path from 'node:path';
import { Flags, type Interfaces } from '@oclif/core';
import { DbError } from '../../base/errors.js';
import { MEMBERS_MAX } from '../../engine/quorum/membership.js';
import type { TlsFiles } from '../../net/security/tls.js';
import type { ClusterOptions } from '../../cluster/create/create.js';
import { cacheSizeFlag } from './flags.js';
import { copiesFlag, networkFlags, walDirFlag } from './storage-flags.js';
import { networkOf, otherHostAddress } from '../../cluster/network.js';
import { isLoopback } from '../../net/security/tls.js';
import { terminalProgress } from '../../terminal/progress.js';

const USUAL_COPIES = 3;
/** The limit of nodes that each hold every page. */
const FULL_NODES_MAX = 9;

export const newClusterFlags = {
  port: Flags.integer({
    char: 'p',
    description: 'port that PostgreSQL will listen on',
    env: 'PGPORT',
    default: 5432,
    min: 1,
    max: 65535,
    helpValue: 'PORT',
  }),
  ...networkFlags,
  'storage-nodes': Flags.integer({
    description:
      'number of storage nodes, each with a copy unless --copies is given (default: 3; with --listen 1, for other hosts bring their own)',
    min: 1,
    max: MEMBERS_MAX,
    helpValue: 'N',
  }),
  copies: copiesFlag,
  'write-quorum': Flags.integer({
    description: 'copies that must be on disk before a commit returns (default: a majority; 4 of 6)',
    min: 1,
    helpValue: 'W',
  }),
  'read-quorum': Flags.integer({
    description: 'nodes that must answer an election, or a majority if that is more (default: N - W + 1)',
    min: 1,
    helpValue: 'R',
  }),
  zones: Flags.integer({
    description: 'spread the storage nodes over N zones, named 1 to N',
    min: 1,
    max: 9,
    helpValue: 'N',
    exclusive: ['zone'],
  }),
  zone: Flags.string({
    description: 'a zone to spread the storage nodes over; may be given several times',
    multiple: true,
    helpValue: 'ZONE',
  }),
  'wal-dir': walDirFlag({ char: 'X' }),
  tls: Flags.boolean({
    description: "encrypt the traffic between daemons, with a certificate authority of the cluster's own",
  }),
  'tls-ca': Flags.string({
    description: 'the same with given certificates: file with the CA certificates (PEM)',
    helpValue: 'FILE',
    dependsOn: ['tls-cert', 'tls-key'],
    exclusive: ['tls'],
  }),
  'tls-cert': Flags.string({
    description: 'file with the certificate of all members of this cluster (PEM)',
    helpValue: 'FILE',
    dependsOn: ['tls-ca'],
  }),
  'tls-key': Flags.string({
    description: 'file with its private key (PEM, mode 0600)',
    helpValue: 'FILE',
    dependsOn: ['tls-ca'],
  }),
  'cache-size': cacheSizeFlag(),
  'pg-bindir': Flags.string({
    description: 'bin directory of the PostgreSQL to use (default: the first that is found)',
    helpValue: 'DIR',
  }),
  'run-as': Flags.string({
    description: 'account that PostgreSQL runs as when this is run as root',
    helpValue: 'ACCOUNT',
  }),
};

type NewClusterFlagValues = Omit<Interfaces.InferredFlags<typeof newClusterFlags>, 'json'>;

/** `say` receives a line for each step and, if there is no terminal, for the progress of an import. */
export function clusterOptions(
  root: string,
  flags: NewClusterFlagValues,
  say: (line: string) => void,
): ClusterOptions {
  const network = networkOf(flags.listen, flags.advertise);
  const storageNodes = flags['storage-nodes'] ?? (network ? 1 : (flags.copies ?? USUAL_COPIES));
  if (flags.copies === undefined && storageNodes > FULL_NODES_MAX)
    throw new DbError('USAGE_ARGUMENTS', `at most ${FULL_NODES_MAX} storage nodes can each hold every page`, {
      hint: 'To spread the pages over more nodes, add: --copies 3',
    });
  const given = givenTls(flags['tls-ca'], flags['tls-cert'], flags['tls-key']);
  const isOpen = network !== null && !isLoopback(network.listen);
  return {
    root,
    port: flags.port,
    network,
    storageNodes,
    copies: flags.copies,
    writeQuorum: flags['write-quorum'],
    readQuorum: flags['read-quorum'],
    zones: zoneNames(flags, storageNodes),
    walDir: flags['wal-dir'],
    cacheBytes: flags['cache-size'],
    pgBindir: flags['pg-bindir'],
    runAs: flags['run-as'],
    tls: given ?? (flags.tls || isOpen ? 'own' : null),
    ...fillProgress(say, (line) => say(`${line} ...`)),
  };
}

/** Shows the progress of an import or a restore. `onStep` receives a line for each step. */
export function fillProgress(
  say: (line: string) => void,
  onStep = say,
): { progress: (line: string) => void; onImport: ClusterOptions['onImport'] } {
  const meter = terminalProgress(say);
  return {
    progress: (line) => {
      meter.end();
      onStep(line);
    },
    onImport: (what, { pagesDone, pagesTotal }) => {
      if (pagesDone >= pagesTotal) meter.end();
      else meter.report({ what, done: pagesDone, total: pagesTotal, unit: 'pages' });
    },
  };
}

/** Parses --other-host. Throws USAGE_ADDRESS, USAGE_ARGUMENTS. */
export function otherHostsOf(given: readonly string[] = []): { host: string; port: number }[] {
  if (given.length >= MEMBERS_MAX)
    throw new DbError('USAGE_ARGUMENTS', `a cluster has at most ${MEMBERS_MAX} storage nodes`);
  return given.map(otherHostAddress);
}

/** The three files that flags name, or null when none is named. */
export function givenTls(ca?: string, cert?: string, key?: string): TlsFiles | null {
  if (ca === undefined || cert === undefined || key === undefined) return null;
  return { caFile: path.resolve(ca), certFile: path.resolve(cert), keyFile: path.resolve(key) };
}

/** Throws USAGE_ZONE. */
function zoneNames(flags: NewClusterFlagValues, storageNodes: number): string[] {
  const names = flags.zone ?? Array.from({ length: flags.zones ?? 0 }, (_, i) => String(i + 1));
  for (const name of names)
    if (!/^[A-Za-z0-9_.-]{1,32}$/.test(name))
      throw new DbError('USAGE_ZONE', `invalid zone name "${name}"`, {
        hint: 'Up to 32 letters, digits, "_", "." and "-".',
      });
  if (names.length > storageNodes)
    throw new DbError('USAGE_ZONE', `${storageNodes} storage nodes do not fill ${names.length} zones`);
  return names;
}
