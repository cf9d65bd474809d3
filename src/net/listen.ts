/** Starts a server's listener, with the caller's words for a failure. */
import type { ListenOptions, Server } from 'node:net';

export function listenOn(
  server: Server,
  where: ListenOptions,
  errorOf: (cause: NodeJS.ErrnoException) => Error,
): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once('error', (cause) => reject(errorOf(cause)));
    server.listen(where, () => resolve());
  });
}
