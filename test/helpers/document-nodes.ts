/** Fake storage nodes that hold only the members' document, and directories of hosts that share them. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import type { DocumentAccess } from '../../src/cluster/connections/document.js';
import { Cluster } from '../../src/cluster/records/cluster.js';
import { clusterLayout } from '../../src/cluster/directory/layout.js';
import { Manifest } from '../../src/cluster/records/manifest.js';
import { NodeClients } from '../../src/cluster/connections/node-clients.js';
import { defaultQuorum } from '../../src/engine/quorum/index.js';
import { KnownConfiguration } from '../../src/engine/quorum/known-configuration.js';
import { RegisterAcceptor, type RegisterRecord } from '../../src/engine/register/index.js';
import * as m from '../../src/net/messages.js';
import type { NodeStatus } from '../../src/net/node-status.js';
import type { Session } from '../../src/net/server.js';
import { FrameServers } from '../net/frame-server.js';

export class DocumentNode {
  known = new KnownConfiguration(undefined);
  record: RegisterRecord | null = null;
  /** Called with the name of each message that the node receives. */
  onMessage: (name: string) => void = () => undefined;
  port = 0;
  close: () => Promise<void> = () => Promise.resolve();
  private readonly register = new RegisterAcceptor(
    { load: () => null, save: (record) => void (this.record = record) },
    () => ({ amnesia: false, life: 0, lives: {}, configuration: this.known.current, isVoter: true }),
  );

  constructor(readonly id: string) {}

  serve({ connection }: Session): void {
    connection.on('frame', (frame) => {
      this.onMessage(frame.message.name);
      const { requestId } = frame;
      if (m.isFrameOf(frame, m.Configure)) {
        this.known.learn(frame.body.configuration ?? undefined, frame.body.settled);
        const { generation, settled } = this.known;
        connection.send(m.Configured, { generation, settled }, requestId);
      } else if (m.isFrameOf(frame, m.GetStatus)) {
        const { id } = this;
        const membership = { configuration: this.known.current, settled: this.known.settled };
        connection.send(m.Status, { status: { id, membership } as unknown as NodeStatus }, requestId);
      } else if (m.isFrameOf(frame, m.GetDocument))
        connection.send(m.DocumentState, this.register.peek(), requestId);
      else if (m.isFrameOf(frame, m.PrepareDocument))
        connection.send(m.DocumentState, this.register.prepare(frame.body), requestId);
      else if (m.isFrameOf(frame, m.AcceptDocument))
        connection.send(m.DocumentState, this.register.accept(frame.body), requestId);
    });
  }
}

/** Some nodes, and as many hosts as a test opens. */
export class DocumentCluster {
  readonly nodes: readonly DocumentNode[];
  private readonly root = mkdtempSync(path.join(os.tmpdir(), 'oa-document-'));
  private readonly servers = new FrameServers();
  private readonly opened: { close(): void }[] = [];

  constructor(copies = 3) {
    this.nodes = Array.from({ length: copies }, (_, i) => new DocumentNode(`${i + 1}`));
  }

  async start(): Promise<void> {
    for (const node of this.nodes) {
      const { port, server } = await this.servers.serve({ nodeId: node.id, onSession: (s) => node.serve(s) });
      node.port = port;
      node.close = () => server.closeAll();
    }
  }

  /** A host's directory, with the members as of the cluster's creation. */
  host(name: string): DocumentAccess {
    const layout = clusterLayout(path.join(this.root, name));
    mkdirSync(layout.run, { recursive: true });
    writeFileSync(layout.secret, this.servers.secret, { mode: 0o600 });
    const quorum = { copies: this.nodes.length, ...defaultQuorum(this.nodes.length) };
    const volume = {
      volumeId: 'vol',
      systemId: '1',
      superuser: 'me',
      ...quorum,
      pgBindir: null,
      runAs: null,
      socketDir: path.join(layout.root, 'sockets'),
      createdAt: '',
    };
    const nodes = this.nodes.map(({ id, port }) => ({ id, host: '127.0.0.1', port, dir: '' }));
    const compute = { name: 'primary', role: 'primary', port: 1, dir: path.join(layout.root, 'p') } as const;
    Manifest.create(layout, volume, nodes, compute);
    return this.again({ layout });
  }

  /** The next command on a host. */
  again({ layout }: Pick<DocumentAccess, 'layout'>): DocumentAccess {
    const { manifest } = Cluster.open(layout.root);
    const nodes = new NodeClients(layout.root);
    this.opened.push(manifest, nodes);
    return { layout, record: manifest.stored, nodes };
  }

  async destroy(): Promise<void> {
    for (const one of this.opened.splice(0)) one.close();
    await this.servers.close();
    rmSync(this.root, { recursive: true, force: true });
  }
}
