/** Runs the primary of a stopped branch for a command alone, to change the branch before clients see it. */
import { DbError } from '../../base/errors.js';
import { unlessAborted } from '../../base/time/waiting.js';
import type { DefaultServer } from '../../pgwire/client/options.js';
import { startCompute } from '../daemons/start.js';
import { stopCompute } from '../daemons/stop.js';
import { withCluster } from '../operation/context.js';
import type { OperationRequest } from '../operation/operation.js';

/**
 * Nothing but the command works on the data. An automatic ANALYZE could otherwise store a sample of rows after
 * they have been masked.
 */
const SETTINGS = { autovacuum: 'off' };

/**
 * The server has no TCP port, and its socket is not where connection strings look for it. It is stopped on
 * return, also after a failure. `signal` ends its start, and `work` with the server.
 * Throws as startCompute and as `work`, and the reason of `signal`.
 */
export function withPrivateServer<T>(
  { root, timeoutMs, signal }: OperationRequest & { readonly signal?: AbortSignal },
  work: (server: DefaultServer) => Promise<T>,
): Promise<T> {
  return withCluster({ root, timeoutMs, warn: refuseLoss }, async (context) => {
    const { manifest } = context;
    const { volume } = manifest;
    const compute = manifest.computes[0]!;
    let mode: 'fast' | 'immediate' = 'immediate';
    try {
      await startCompute(context, compute, { enough: signal, isPrivate: true, settings: SETTINGS });
      signal?.throwIfAborted();
      const result = await unlessAborted(
        work({ host: volume.socketDir, port: compute.port, user: volume.superuser }),
        signal,
      );
      mode = 'fast';
      return result;
    } finally {
      await stopCompute(context, compute, { mode });
    }
  });
}

/** The command must not continue with a volume whose stop has lost something. */
function refuseLoss(warning: string): never {
  throw new DbError('COMPUTE_STORE_FILE', warning.replace(/^warning: /, ''), {
    hint: 'Run the command again.',
  });
}
