/**
 * All our uses of a socket's private `_handle`. Node.js has no public way to get a socket's file descriptor
 * or to move a socket to a worker thread, and the log thread needs both (storage/volume/log/README.md). Nor can a server's
 * sockets have the option `onread`, which the page agent needs.
 *
 * The handle is Node's wrapper of a libuv stream. It owns the descriptor, and closes it when it is freed. The
 * worker wraps the same descriptor in a socket of its own, which closes it too. So the first handle must be
 * freed in such a way that its close does no harm: see DetachedSocket.release().
 *
 * test/net/socket-handle.test.ts checks each of these assumptions on the Node.js that runs it.
 */
import { closeSync, openSync } from 'node:fs';
import { Socket, type SocketConstructorOpts } from 'node:net';

/** The members of the handle that we use. */
interface Handle {
  readonly fd: number;
  readStop(): void;
  unref(): void;
  close(): void;
}

/** A closed socket has no handle. */
interface SocketInternals {
  _handle: Handle | null;
}

/** Returns a socket's file descriptor, or null if the socket is closed. */
export function descriptorOf(socket: Socket): number | null {
  return (socket as unknown as SocketInternals)._handle?.fd ?? null;
}

/**
 * Replaces a socket that a server with `pauseOnConnect` has just accepted by one that reads into `buffer`, as the
 * option `onread` of net.connect() does. The server no longer counts the connection.
 */
export function readingInto(accepted: Socket, buffer: Buffer, onRead: (length: number) => void): Socket {
  const internals = accepted as unknown as SocketInternals;
  const handle = internals._handle;
  internals._handle = null; // so that destroy() leaves it open
  accepted.destroy();
  const callback = (length: number): boolean => {
    onRead(length);
    return true;
  };
  return new Socket({ handle, onread: { buffer, callback } } as unknown as SocketConstructorOpts);
}

/** A connection that this thread no longer serves, so that another thread can take over its descriptor. */
export class DetachedSocket {
  /** The other thread passes it to `new Socket({ fd })`, and is responsible for closing it. */
  readonly fd: number;
  private readonly handle: Handle;

  /** Destroys `socket`, which must be open and without TLS, but leaves its connection open. */
  constructor(socket: Socket) {
    const internals = socket as unknown as SocketInternals;
    this.handle = internals._handle!;
    this.fd = this.handle.fd;
    this.handle.readStop();
    this.handle.unref();
    internals._handle = null; // so that destroy() leaves the descriptor open
    socket.destroy();
  }

  /**
   * Frees the handle after the other thread has closed the descriptor. Freeing closes the same number again,
   * and by now that number may belong to any other file. So we first reclaim it by opening /dev/null.
   *
   * Returns false if the number cannot be reclaimed at present; call again later. Do not call again after true.
   */
  release(): boolean {
    const opened: number[] = [];
    try {
      // open() always returns the lowest free number.
      do opened.push(openSync('/dev/null', 'r'));
      while (opened.at(-1)! < this.fd);
      if (opened.at(-1) !== this.fd) return false;
      opened.pop();
      this.handle.close();
      return true;
    } catch (err) {
      if ((err as NodeJS.ErrnoException).code === 'EMFILE') return false;
      throw err;
    } finally {
      for (const fd of opened) closeSync(fd);
    }
  }
}
