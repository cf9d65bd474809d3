/** `aurora gateway` as a process of its own. */
import type { ChildProcess } from 'node:child_process';
import { freePort } from '../../src/cluster/ports.js';
import { aurora, type CliResult } from '../commands/cli.js';
import { eventually } from './cluster.js';

export class GatewayProcess {
  readonly ended: Promise<CliResult>;
  output = '';
  private child: ChildProcess | undefined;

  constructor(
    root: string,
    readonly ports: { write: number; read: number; http: number },
    more: readonly string[],
  ) {
    const { write, read, http } = ports;
    const args = [
      'gateway',
      '-D',
      root,
      '-p',
      `${write}`,
      '--read-port',
      `${read}`,
      '--http-port',
      `${http}`,
    ];
    this.ended = aurora([...args, ...more], {
      started: (child) => (this.child = child),
      onOutput: (text) => (this.output = text),
    });
  }

  static async start(root: string, ...more: string[]): Promise<GatewayProcess> {
    const ports = { write: await freePort(), read: await freePort(), http: await freePort() };
    const gateway = new GatewayProcess(root, ports, more);
    void gateway.ended.then(({ stderr }) => (gateway.output += stderr));
    await eventually('the gateway knows where to go', () => /readers go to/.test(gateway.output));
    return gateway;
  }

  async health(path = '/health'): Promise<{ status: number; body: { writer: { name: string } | null } }> {
    const response = await fetch(`http://127.0.0.1:${this.ports.http}${path}`);
    return { status: response.status, body: (await response.json()) as never };
  }

  async metrics(): Promise<string> {
    return (await fetch(`http://127.0.0.1:${this.ports.http}/metrics`)).text();
  }

  async stop(): Promise<CliResult> {
    this.child?.kill('SIGTERM');
    return this.ended;
  }
}
