/** Creates a cluster that follows a running server: checks the server, takes a slot and a base backup, and imports that. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { bundlesOf } from '../../compute/files/volume-bundles.js';
import type { PgInstall } from '../../postgres/install.js';
import { connectToPrimary, sourceName, writeSource, type Source } from '../../compute/replication/source.js';
import { runningSettings } from '../../compute/settings/source-settings.js';
import { errorMessage } from '../../base/errors.js';
import { loadFileSecret } from '../../net/security/secret.js';
import { openBaseBackup } from '../../storage/import/base-backup.js';
import { createNodes } from '../../storage/import/import.js';
import { buildCluster, type ClusterOptions, type CreatedCluster, type DataSource } from '../create/create.js';
import { startCluster } from '../daemons/start.js';
import { clusterLayout } from '../directory/layout.js';
import { assertEmpty } from '../files/new-directory.js';
import { Interrupt } from '../operation/interrupt.js';
import { operationOf, type Operation } from '../operation/operation.js';
import { assertPortFree } from '../ports.js';
import { adaptSettings } from './backup-settings.js';
import { takeBaseBackup } from './base-backup.js';
import { advancingSlot } from './copy-slot.js';
import { releaseSlot } from './follower.js';
import { checkSecret, ownSlot, resolveSource, type SourceOptions } from './source-url.js';
import { surveySource } from './survey.js';

export interface FirstCopyOptions extends Operation, Omit<ClusterOptions & SourceOptions, keyof Operation> {
  url: string;
  /** The source cluster's file "secret". */
  sourceSecret?: string | undefined;
  /** As for pg_basebackup. Default: spread. */
  checkpoint?: 'fast' | 'spread' | undefined;
  /** As pg_basebackup's --max-rate. */
  maxRate?: string | undefined;
  /** Follow although this host's collations have other versions. */
  ignoresCollations?: boolean | undefined;
}

/** Cancelling undoes a copy that is not complete. Throws as copySource() and startCluster(). */
export async function copyAndStart(options: FirstCopyOptions): Promise<void> {
  await Interrupt.overruling(options.cancellation, (signal) => copySource({ ...options, signal }));
  await startCluster(operationOf(options));
}

/** A failure leaves the directory and the source as they were. Throws FOLLOW_*, PSQL_CONNECT, and as buildCluster(). */
async function copySource(options: FirstCopyOptions): Promise<CreatedCluster> {
  const { progress, signal, meter, warn } = options;
  const layout = clusterLayout(options.root);
  assertEmpty(layout.root);
  await assertPortFree(options.port, 'Choose another one with -p.');
  const fileSecret = options.sourceSecret === undefined ? null : loadFileSecret(options.sourceSecret);
  const connection = await resolveSource(options.url, options);
  const name = sourceName({ connection });
  progress(`checking ${name}`);
  const probe = await connectToPrimary({ connection });
  const isCluster = await checkSecret(probe, fileSecret).finally(() => probe.destroy());
  const { major, superuser, tablespaces, warnings, ...survey } = await surveySource(connection, {
    bindir: options.pgBindir,
    user: options.runAs,
    progress,
    ignoresCollations: options.ignoresCollations ?? false,
  });
  for (const text of warnings) warn(`warning: ${text}`);
  if (!isCluster && !survey.running.has('shared_preload_libraries'))
    warn('note: the role lacks pg_read_all_settings, so preloaded libraries are checked only after the copy');
  // The system's temporary directory is often too small.
  const directory = path.join(layout.follow, 'first-copy');
  let source = null as Source | null;

  const open = async (install: PgInstall, scratch: string, secret: Buffer): Promise<DataSource> => {
    source = { connection, slot: ownSlot(layout), isCluster };
    progress(`creating replication slot "${source.slot}" on the source`);
    const client = await connectToPrimary(source);
    await client.ensureSlot(source.slot).finally(() => client.destroy());
    const { checkpoint = 'spread', maxRate } = options;
    const slow = checkpoint === 'spread' ? ', which can take minutes (--checkpoint fast hurries it)' : '';
    progress(`copying the source after its next checkpoint${slow}`);
    await fs.mkdir(directory, { recursive: true, mode: 0o700 });
    const onProgress = (done: number, total: number): void =>
      meter.report({ what: 'copying the source', done, total, unit: 'kB' });
    const { slot } = source;
    const wanted = { install, connection, name: slot, tablespaces, checkpoint, maxRate, signal, onProgress };
    const dataDir = await advancingSlot(source, warn, () =>
      takeBaseBackup(directory, wanted).finally(() => meter.end()),
    );
    const running = isCluster
      ? null
      : await runningSettings(source).catch((err: unknown) => {
          warn(`warning: the source's settings are those from before the copy: ${errorMessage(err)}`);
          return survey.running;
        });
    await adaptSettings(dataDir, { install, major, scratch, running, warn });
    const files = await bundlesOf(secret, dataDir, (file) =>
      warn(`warning: ${file} is too large to be taken along`),
    );
    const backup = { ...(await openBaseBackup(dataDir, { fileSecret: secret })), files };
    return {
      systemIdentifier: backup.control.systemIdentifier,
      slots: [],
      what: 'importing the copy',
      fill: (nodes, onImport) => createNodes(nodes, backup, onImport),
    };
  };
  const finish = async (): Promise<void> => {
    await writeSource(layout.follow, source);
    await fs.rm(directory, { recursive: true });
  };
  try {
    return await buildCluster({ ...options, major }, (install, scratch) =>
      Promise.resolve({
        superuser,
        fileSecret: isCluster ? fileSecret!.toString() : null,
        open: (secret) => open(install, scratch, secret),
        finish,
      }),
    );
  } catch (err) {
    const left = source && (await releaseSlot(source));
    if (left) warn(`warning: ${left.message}. ${left.hint}`);
    throw err;
  }
}
