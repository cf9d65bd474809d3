/** Tells systemd about a service of Type=notify. Node.js has no datagram sockets in the unix domain, so systemd-notify does. */
import { execFile } from 'node:child_process';
import { errorMessage } from '../../base/errors.js';
import type { Say } from '../output.js';

const NOTIFY_MS = 10_000;

export class Systemd {
  private readonly socket = process.env['NOTIFY_SOCKET'];
  private last = '';

  constructor(private readonly say: Say) {
    // PostgreSQL would report its own starts and stops as the service's.
    delete process.env['NOTIFY_SOCKET'];
  }

  /** Ends the start of the unit, and shows `status` in "systemctl status". */
  started(status: string): void {
    if (!this.socket || status === this.last) return;
    this.last = status;
    const env = { ...process.env, NOTIFY_SOCKET: this.socket };
    execFile('systemd-notify', ['--ready', `--status=${status}`], { env, timeout: NOTIFY_MS }, (err) => {
      if (err) this.say(`warning: could not notify systemd: ${errorMessage(err)}`);
    });
  }
}
