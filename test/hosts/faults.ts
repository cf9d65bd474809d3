/** Scenarios in which a host runs on, with a full disk, a wrong clock or another address. */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { timed } from '../../bench/benchmark.js';
import { buildFaultIo, FaultIo } from '../chaos/fault-io.js';
import { PORT, statusOn } from './cluster.js';
import type { Hosts } from './network.js';
import { failedOver, healthy, quoted, seconds, type, whileWriting, type Scenario } from './scenario.js';

const MINUTE_MS = 60_000;

/** Makes a scenario in which the clock of the first host, and the disk under `directory` of its cluster, can go wrong. */
function withFaultIo(
  directory: string,
  run: (hosts: Hosts, io: FaultIo) => ReturnType<Scenario['run']>,
): Scenario {
  let io: FaultIo;
  return {
    async prepare(hosts) {
      const control = path.join(hosts.root, 'faults');
      io = new FaultIo(await buildFaultIo(hosts.root), control, path.join(hosts.directory(1), directory));
      await fs.chmod(control, 0o666); // PostgreSQL runs as another account
      hosts.export(1, io.environment);
    },
    run: (hosts) => run(hosts, io).finally(() => io.close()),
  };
}

/** The primary's host has no free space, for its compute or its storage node: a replica takes over. */
export const fullDisk = withFaultIo('', async (hosts, io) => {
  let tookMs = 0;
  await whileWriting(hosts, 2, async () => {
    io.setRoom(0);
    tookMs = await timed(() => failedOver(hosts, 2, 1));
  });
  assert.match(
    await type(hosts, 2, 'aurora status --check', 1),
    /hint: Free some disk space on 10\.66\.0\.1\b/,
  );
  // The first host has run no command since the last one joined, and cannot store that now.
  assert.match(await type(hosts, 1, 'aurora status --check', 1), /hint: Free some disk space on this host/);
  io.heal();
  const start = /Start it: (.*)/.exec((await hosts.shell(1, 'aurora status')).output);
  if (start) await type(hosts, 1, start[1]!);
  await healthy(hosts, 2);
  await type(hosts, 1, 'aurora promote compute1');
  io.setRoom(0);
  await failedOver(hosts, 2, 1);
  assert.match(
    await type(hosts, 1, 'aurora status --check', 1),
    /hint: Free some disk space on 10\.66\.0\.1\b/,
  );
  await type(hosts, 1, 'aurora stop');
  return [["the primary's disk is full: until a replica has taken over", seconds(tookMs)]];
});

/**
 * All hosts name the one whose clock is wrong, also when certificates are not valid by it. Commits continue.
 */
export const wrongClock = withFaultIo('no-disk', async (hosts, io) => {
  await whileWriting(hosts, 2, async () => {
    for (const [minutes, words] of [
      [120, '120 min ahead of'],
      [-30, '30 min behind'],
    ] as const) {
      io.setClock(minutes * MINUTE_MS);
      for (const host of [1, 2]) {
        const said = await type(hosts, host, 'aurora status --check');
        assert.deepEqual(said.match(/^host .*/gm), [
          `host 10.66.0.1: its clock is ${words} the other hosts'`,
        ]);
      }
    }
    io.setClock(-365 * 24 * 60 * MINUTE_MS);
    assert.match(await type(hosts, 1, 'aurora status --check', 1), /clock/);
    const said = await type(hosts, 2, 'aurora status --check', 1);
    assert.match(said, /clock/);
    assert.doesNotMatch(said, /remove/);
    io.heal();
    assert.deepEqual((await healthy(hosts, 2)).wrongClocks, []);
  });
  return [];
});

/** The primary's host gets another address: the others continue, and its commands say how it joins again. */
export const newAddress: Scenario = {
  async run(hosts) {
    await whileWriting(hosts, 2, async () => {
      await hosts.move(1);
      await failedOver(hosts, 2, 1);
    });
    const lost = /this host does not have the address 10\.66\.0\.1 any more/;
    const said = await type(hosts, 1, 'aurora status --check', 1);
    assert.match(said, lost);
    await type(hosts, 1, 'aurora stop');
    assert.match(await type(hosts, 1, 'aurora start', 1), lost);
    const join = await type(hosts, 2, quoted(said, /"(aurora token create)"/));
    const directory = `${hosts.directory(1)}-new`;
    await type(hosts, 1, `${join.trim()} -D ${directory} -p ${PORT}`);
    hosts.export(1, { AURORA_HOME: directory });
    await type(hosts, 2, quoted(said, /(aurora storage remove .*)/));
    await healthy(hosts, 1);
    for (const host of [1, 2, 3]) {
      const { storage, computes } = await statusOn(hosts, host);
      for (const members of [storage, computes])
        assert.deepEqual(
          members.map((member) => member.host).sort(),
          [1, 2, 3].map((n) => hosts.address(n)).sort(),
        );
    }
    return [];
  },
};
