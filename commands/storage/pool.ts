import { existsSync, statSync } from 'node:fs';
import path from 'node:path';
import { Flags } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { directoryFlag } from '../../src/cli/command.js';
import { bytesOf } from '../../src/cli/flags/flags.js';
import { StandastandaloneNode } from '../../src/cluster/manager/standalone-node.js';
import { printable } from '../../src/base/printable.js';
import { POOL_BYTES_MIN, poolOverrides, type PoolSettings } from '../../src/storage/config.js';
import { roomIn, SHARED_MEMORY, whyNoPool } from '../../src/storage/pool-files.js';
import { shortBytes } from '../../src/terminal/units.js';

export default class StoragePool extends ClusterCommand {
  static override summary =
    "Show or set this host's pool of built pages, and whether other hosts can read it.";
  static override description = `PostgreSQL reads pages from the pool without asking a daemon. See docs/operate/MEMORY.md.

The settings are kept in the directory of the cluster, or of a standalone node. They take effect when this host's storage nodes next start. AURORA_POOL_SIZE, AURORA_POOL_DIR and AURORA_FABRIC override them, and this command shows the result. "aurora status" shows what is in use now.`;
  static override examples = [
    '<%= config.bin %> storage pool --size 16GB',
    '<%= config.bin %> storage pool --size 200GB --pool-dir /mnt/pmem/pool',
    '<%= config.bin %> storage pool --fabric verbs --fabric-host 10.1.0.5 --fabric-port 7480',
  ];
  static override enableJsonFlag = true;
  static override flags = {
    ...directoryFlag,
    size: Flags.custom<number | 'auto'>({
      description: 'most memory that the pool takes, e.g. 16GB, or auto (the default); 0: no pool',
      helpValue: 'SIZE',
      parse: async (input) => {
        if (input === 'auto') return input;
        const bytes = bytesOf(input);
        if (bytes === 0 || (bytes >= POOL_BYTES_MIN && Number.isSafeInteger(bytes))) return bytes;
        throw new Error(`invalid size "${input}": use ${POOL_BYTES_MIN / 1024}kB or more, auto, or 0`);
      },
    })(),
    'pool-dir': Flags.string({
      description: "directory in which the pool outlasts a clean stop; '': /dev/shm, where it does not",
      helpValue: 'DIR',
    }),
    fabric: Flags.option({
      description: 'let other hosts read the pool through this provider of libfabric, without encryption',
      options: ['tcp', 'verbs', 'off'] as const,
    })(),
    'fabric-host': Flags.string({
      description: "address at which they read it, such as the RDMA device's; '': the node's",
      helpValue: 'ADDRESS',
    }),
    'fabric-port': Flags.integer({
      description: 'port at which they read it, on a host with one node; 0: any that is free',
      min: 0,
      max: 65_535,
      helpValue: 'PORT',
    }),
  };

  async run(): Promise<PoolSettings> {
    const { flags } = await this.parse(StoragePool);
    const dir = this.requireCluster(flags.pgdata);
    const { size, 'pool-dir': poolDir } = flags;
    const wanted = {
      pool: {
        bytes: size === 'auto' ? null : size,
        directory: poolDir === '' ? null : poolDir && path.resolve(poolDir),
      },
      fabric: {
        provider: flags.fabric === 'off' ? null : flags.fabric,
        host: flags['fabric-host'],
        port: flags['fabric-port'],
      },
    };
    const standalone = new StandastandaloneNode(dir);
    const owner = (await standalone.exists()) ? standalone : this.cluster(dir).storage;
    const overrides = poolOverrides();
    const kept = await owner.configurePool(wanted);
    const settings = {
      pool: { ...kept.pool, ...overrides.pool },
      fabric: { ...kept.fabric, ...overrides.fabric },
    };
    this.print(settings, size === 0 && settings.pool.bytes === 0 && !wanted.fabric.provider && !poolDir);
    for (const [name, inForce, own] of [
      ['AURORA_POOL_SIZE', settings.pool.bytes, kept.pool.bytes],
      ['AURORA_POOL_DIR', settings.pool.directory, kept.pool.directory],
      ['AURORA_FABRIC', settings.fabric.provider, kept.fabric.provider],
    ] as const)
      if (inForce !== own)
        this.printNotice(
          `warning: ${name} overrides the setting that is kept, for nodes that are started with it`,
        );
    if (Object.values({ ...wanted.pool, ...wanted.fabric }).some((value) => value !== undefined))
      this.log("this takes effect when this host's storage nodes next start");
    return settings;
  }

  private print(
    { pool: { bytes, directory }, fabric: { provider, host, port } }: PoolSettings,
    isTurningOff: boolean,
  ): void {
    const size = bytes === null ? 'automatic size' : `at most ${shortBytes(bytes)}`;
    this.log(`page pool: ${bytes === 0 ? 'off' : `${size}, in ${printable(directory ?? '/dev/shm')}`}`);
    const address = `${printable(host) || "the node's address"}, ${port ? `port ${port}` : 'any free port'}`;
    this.log(`remote memory: ${provider ? `${provider}, on ${address}` : 'off'}`);
    if (isTurningOff) return;
    const why = whyNoPool({ bytes, directory });
    if (why !== null) this.printNotice(`warning: this host will have no pool: ${why}`);
    const { mostBytes = Infinity } = existsSync(directory ?? SHARED_MEMORY) ? roomIn(directory) : {};
    if (bytes !== null && bytes > mostBytes)
      this.printNotice(
        `warning: the pool will take only ${shortBytes(mostBytes)}, to leave room in its file system`,
      );
    // Under root, PostgreSQL runs as another account.
    if (
      directory &&
      process.geteuid?.() === 0 &&
      existsSync(directory) &&
      !(statSync(directory).mode & 0o011)
    )
      this.printNotice(
        `warning: PostgreSQL's account cannot read the pool until ${printable(directory)} has mode 0711`,
      );
    if (bytes === 0 && (provider || directory))
      this.printNotice('warning: there is no pool until it has a size: aurora storage pool --size auto');
    else if (provider)
      this.printNotice('warning: remote memory is not encrypted, even if the cluster uses TLS');
  }
}
