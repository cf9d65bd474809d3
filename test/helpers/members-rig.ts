/** Runs the commands that change members on a test cluster, under a load that knows what was acknowledged. */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import { readRegistry } from '../../src/cluster/branches/registry/registry.js';
import { Cluster } from '../../src/cluster/records/cluster.js';
import { withNodes } from '../../src/cluster/connections/node-clients.js';
import { aurora, type CliOptions, type CliResult } from '../commands/cli.js';
import { auditBank, createBank, runBank } from './bank.js';
import { PATIENCE_MS, type TestCluster } from './cluster.js';
import { succeeded } from './fixture.js';

/** The longest pause between two transfers. */
const IDLE_MS = 300;

/** The arguments of the commands at the end of a hint. */
export function commandsIn(hint: string | null | undefined): string[][] {
  const [, commands] = /: (aurora [^:]*)$/.exec(hint ?? '') ?? assert.fail(`no command in: ${hint}`);
  return commands!.split(' && ').map((command) => command.trim().split(' ').slice(1));
}

export class MembersRig {
  private readonly acknowledged = new Set<number>();
  private rounds = 0;

  private constructor(private readonly cluster: TestCluster) {}

  static async of(cluster: TestCluster): Promise<MembersRig> {
    await createBank(await cluster.client());
    return new MembersRig(cluster);
  }

  /** Returns the output of a command that must succeed. */
  async aurora(...args: string[]): Promise<string> {
    return succeeded(await this.run(args), args.join(' ')).stdout;
  }

  async refuses(why: RegExp, ...args: string[]): Promise<void> {
    const { status, stdout, stderr } = await this.run(args);
    assert.notEqual(status, 0, `${args.join(' ')}: ${stdout}`);
    assert.match(stderr, why);
  }

  /** Kills a command as soon as what it has printed matches `line`. */
  async killedAt(line: RegExp, ...args: string[]): Promise<void> {
    let said = '';
    const { status, stdout, stderr } = await this.run(args, {
      started: (child) => {
        for (const stream of [child.stdout, child.stderr])
          stream?.on('data', (text: unknown) => line.test((said += String(text))) && child.kill('SIGKILL'));
      },
    });
    assert.equal(status, null, `${args.join(' ')}: ${stdout}${stderr}`);
  }

  /** No client may get an error while `work` runs. */
  async underLoad(work: () => Promise<void>): Promise<void> {
    const stop = new AbortController();
    const load = runBank([await this.cluster.client()], 1_000_000 * ++this.rounds, stop.signal, IDLE_MS);
    await work().finally(() => stop.abort());
    const { errors, acknowledged } = await load;
    assert.deepEqual(errors, []);
    assert.ok(acknowledged.size > 0);
    for (const id of acknowledged) this.acknowledged.add(id);
  }

  /** The node must be down, and cannot be started while `work` runs. */
  async withoutDirectoryOf(id: string, work: () => Promise<void>): Promise<void> {
    const { dir } = this.cluster.storageNodes.find((node) => node.id === id)!;
    await fs.rename(dir, `${dir}.away`);
    await work().finally(() => fs.rename(`${dir}.away`, dir));
  }

  async audit(): Promise<void> {
    await auditBank(await this.cluster.client(), this.acknowledged, new Set());
  }

  /**
   * The settled members of the cluster's volumes as their nodes report them, with page nodes in parentheses. Volumes
   * with the same members share an entry.
   */
  async members(): Promise<string[]> {
    const { root } = this.cluster.layout;
    const firstId = Cluster.use(root, ({ manifest }) => manifest.stored.volumeId);
    const others = readRegistry(root).stored.map(({ volumeId }) => volumeId);
    const found = new Set<string>();
    for (const volumeId of new Set([firstId, ...others])) {
      const answers = await withNodes(root, { volumeId }, (nodes) =>
        nodes.ask((node) => node.status(PATIENCE_MS)),
      );
      const known = answers.flatMap(({ value }) => value?.membership ?? []);
      const { generation, members } = known
        .flatMap(({ configuration }) => configuration ?? [])
        .reduce((a, b) => (b.generation > a.generation ? b : a));
      assert.ok(known.some(({ settled }) => settled === generation));
      const sorted = [...members].sort((a, b) => a.id.localeCompare(b.id));
      found.add(sorted.map(({ id, voter }) => (voter ? id : `(${id})`)).join(' '));
    }
    return [...found];
  }

  destroy(): Promise<void> {
    return this.cluster.destroy();
  }

  /** As with TestCluster, a node that the command starts stays down when it is killed. */
  run(args: readonly string[], options: CliOptions = {}): Promise<CliResult> {
    return aurora(args, {
      ...options,
      env: { AURORA_HOME: this.cluster.layout.root, AURORA_RESTART: 'off' },
    });
  }
}
