/** The life of the API server: its address and certificate, its start after a crash, and its stop. */
import type { Server } from 'node:https';
import { createSecureContext } from 'node:tls';
import type { Logger } from 'pino';
import { homeOf } from '../../cluster/branches/registry/branch-directory.js';
import { clusterLayout } from '../../cluster/directory/layout.js';
import { whileServingApi } from '../../cluster/directory/lock.js';
import { ClusterManager } from '../../cluster/manager/manager.js';
import { DbError, errnoWords, errorMessage } from '../../base/errors.js';
import { addressText } from '../../net/routes.js';
import { isLoopback } from '../../net/security/tls.js';
import { Project, type ProjectOptions } from '../project/project.js';
import { openApiDatabase } from '../store/database.js';
import { Operations } from '../store/operations.js';
import { createApp } from './app.js';
import { Keyring, type GivenKey } from './keyring.js';
import { readUserFile } from '../../base/user-file.js';

export interface CertificateFiles {
  readonly certFile: string;
  readonly keyFile: string;
}

export interface ServeOptions extends ProjectOptions {
  /** The cluster's directory. */
  readonly root: string;
  readonly listen: { readonly host: string; readonly port: number };
  readonly tls: CertificateFiles | null;
  /** Any address may be served without TLS, as in a container whose port is published on loopback. */
  readonly isPlainAllowed?: boolean;
  readonly givenKey?: GivenKey | undefined;
  /** Requests a minute for each key. */
  readonly rate: number;
  readonly log: Logger;
}

export interface RunningApi {
  /** The value for NEON_API_HOST and --api. */
  readonly url: string;
  /** Reads the certificate again. If it is unusable, the previous one stays. */
  reload(): void;
}

/**
 * Serves until `during` returns, and then finishes the requests that it has accepted. Throws CLUSTER_MISSING,
 * CLUSTER_BUSY, CLUSTER_PORT, USAGE_TLS, USAGE_TLS_REQUIRED.
 */
export async function serveApi<T>(
  options: ServeOptions,
  during: (api: RunningApi) => Promise<T>,
): Promise<T> {
  const { listen, tls, rate, log } = options;
  const address = addressText(listen);
  if (tls === null && !options.isPlainAllowed && !isLoopback(listen.host))
    throw new DbError(
      'USAGE_TLS_REQUIRED',
      `${listen.host} is not a loopback address, and there is no certificate for TLS`,
      { hint: 'Give --tls-cert and --tls-key, or listen on 127.0.0.1 behind a proxy that has TLS.' },
    );
  const home = homeOf(options.root);
  return whileServingApi(clusterLayout(home), async () => {
    const db = openApiDatabase(home);
    const keys = new Keyring(home, db, options.givenKey, log);
    try {
      const project = new Project(new ClusterManager(home), new Operations(db), log, options);
      const app = await createApp({
        project,
        keys,
        rate,
        tls: tls && load(tls),
        log,
      });
      try {
        await app.listen(listen).catch((cause: unknown) => {
          throw new DbError('CLUSTER_PORT', `could not listen on ${address}: ${errorMessage(cause)}`, {
            cause,
          });
        });
        // Clients give up on a closed port sooner than a busy host may clean up. Requests wait meanwhile.
        await project.recovered();
        const url = `${tls ? 'https' : 'http'}://${address}/api/v2`;
        log.info({ url, project: project.id }, 'listening');
        const reload = (): void => {
          try {
            if (tls) (app.server as Server).setSecureContext(load(tls));
            log.info('reloaded');
          } catch (err) {
            log.error({ err }, 'the previous certificate stays in use');
          }
        };
        return await during({ url, reload });
      } finally {
        await app.close();
        // Work whose client has gone is not among the open requests.
        await project.idle();
      }
    } finally {
      await keys.close();
      db.close();
    }
  });
}

/** Throws USAGE_TLS. */
function load({ certFile, keyFile }: CertificateFiles): { cert: Buffer; key: Buffer } {
  try {
    const files = { cert: readUserFile(certFile), key: readUserFile(keyFile) };
    createSecureContext(files);
    return files;
  } catch (cause) {
    throw new DbError('USAGE_TLS', `cannot use "${certFile}" with "${keyFile}": ${errnoWords(cause)}`, {
      cause,
    });
  }
}
