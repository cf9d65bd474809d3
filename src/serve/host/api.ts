/** The HTTP API, inside the process of `aurora serve`. */
import { once } from 'node:events';
import { daemonLogger } from '../../base/daemon/daemon-log.js';
import type { Output } from '../output.js';
import type { ApiSettings, ServeSettings } from '../settings.js';
import type { ClientCertificate } from '../../cluster/hosts/serving/client-certificate.js';

/** The defaults of `aurora api`. */
const LIMITS = { projectId: 'aurora', branchesMax: 50, rate: 1200 };

/** Serves until `stop` fires. Throws what serveApi throws. */
export async function runApi(
  { root, listen, gateway, isPlainHttp, ssl }: ServeSettings,
  { port, key }: ApiSettings,
  {
    output,
    certificate,
    onListening,
    stop,
  }: { output: Output; certificate: ClientCertificate; onListening: () => void; stop: AbortSignal },
): Promise<void> {
  const { serveApi } = await import('../../api/server/serve.js'); // it loads the HTTP framework
  const log = daemonLogger('api', 'info', {}, { write: (line) => output.pass('api', [line.trimEnd()]) });
  const options = {
    ...LIMITS,
    root,
    listen: { host: listen, port },
    tls: ssl && { certFile: certificate.file, keyFile: certificate.file },
    isPlainAllowed: isPlainHttp,
    givenKey: key,
    gateway:
      gateway?.hasBranches && gateway.publicAddress ? { ...gateway.publicAddress, isOnlyWay: true } : null,
    log,
  };
  await serveApi(options, async ({ reload }) => {
    certificate.on('changed', reload);
    if (ssl) reload(); // it may have changed during the start
    onListening();
    if (!stop.aborted) await once(stop, 'abort');
  });
}
