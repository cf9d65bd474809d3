/** Lets a plain HTTP server take TLS on the same port while there is a certificate, as PostgreSQL does with ssl = on. */
import type { Server } from 'node:http';
import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { TLS_HANDSHAKE } from '../../pgwire/startup.js';
import type { CertificateSource } from '../certificate.js';

/** `timeoutMs`: for a client's first byte. The server's own limits apply from then on. */
export function offerTls(server: Server, certificates: CertificateSource, timeoutMs: number): void {
  const listeners = server.listeners('connection') as ((socket: Socket) => void)[];
  const serve = (socket: Socket): void => listeners.forEach((listener) => listener.call(server, socket));
  server.removeAllListeners('connection').on('connection', (socket: Socket) => {
    const secureContext = certificates.current?.context;
    if (!secureContext) return serve(socket);
    const drop = (): void => void socket.destroy();
    socket.setTimeout(timeoutMs, drop).on('error', drop).on('end', drop);
    socket.once('data', (first: Buffer) => {
      socket.setTimeout(0, drop).off('end', drop).pause().unshift(first);
      if (first[0] === TLS_HANDSHAKE) return serve(new TLSSocket(socket, { isServer: true, secureContext }));
      serve(socket);
      socket.resume();
    });
  });
}
