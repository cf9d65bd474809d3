/** The outside world: a plain PostgreSQL that publishes a table, behind a relay that counts connections. */
import { once } from 'node:events';
import net from 'node:net';
import path from 'node:path';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';

export class Publisher {
  /** Connections that subscribers have made so far. */
  connections = 0;
  private newest = 0;
  private readonly sockets = new Set<net.Socket>();
  private readonly relay = net.createServer((client) => this.pass(client));

  private constructor(private readonly server: PlainPostgres) {}

  static async start(): Promise<Publisher> {
    const publisher = new Publisher(await startPlainPostgres({ settings: { wal_level: 'logical' } }));
    await once(publisher.relay.listen(0, '127.0.0.1'), 'listening');
    await publisher.server.sql(
      'create table feed (id int primary key); create publication feed for table feed',
    );
    return publisher;
  }

  get conninfo(): string {
    const { port } = this.relay.address() as net.AddressInfo;
    return `host=127.0.0.1 port=${port} user=postgres dbname=postgres sslmode=disable`;
  }

  /** Reaches the server itself, so that it is not counted. */
  get directConninfo(): string {
    return `host=${this.server.socketDir} port=${this.server.port} user=postgres dbname=postgres`;
  }

  /** Both ways, as "aurora branch allow" takes them. */
  get destinations(): string[] {
    return [`127.0.0.1:${(this.relay.address() as net.AddressInfo).port}`, this.server.socketDir];
  }

  /** Publishes the next number, and returns it. */
  async publish(): Promise<number> {
    const id = ++this.newest;
    await this.server.sql(`insert into feed values (${id})`);
    return id;
  }

  /** Drops the slots of subscriptions that are gone, unless a WAL sender has not noticed that yet. */
  async dropSlotsBut(kept: readonly string[]): Promise<void> {
    await this.server.sql(
      `select pg_drop_replication_slot(slot_name) from pg_replication_slots
       where not active and slot_name <> all ('{${kept.join(',')}}')`,
    );
  }

  async destroy(): Promise<void> {
    for (const socket of this.sockets) socket.destroy();
    this.relay.close();
    await this.server.destroy();
  }

  private pass(client: net.Socket): void {
    this.connections++;
    const upstream = net.connect(path.join(this.server.socketDir, `.s.PGSQL.${this.server.port}`));
    for (const [socket, other] of [
      [client, upstream],
      [upstream, client],
    ] as const) {
      this.sockets.add(socket);
      socket.pipe(other);
      // Subscribers are killed on purpose; "close" follows.
      socket.on('error', () => other.destroy());
      socket.on('close', () => this.sockets.delete(socket) && other.destroy());
    }
  }
}
