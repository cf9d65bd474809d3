/** The names of a region cost a storage node as much as dozens of reads. */
import assert from 'node:assert/strict';
import { closeSync, openSync } from 'node:fs';
import { setImmediate as turn } from 'node:timers/promises';
import { pino } from 'pino';
import { PoolNames } from '../../src/compute/pagein/pool-names.js';
import { lsn } from '../../src/engine/lsn.js';
import { packNames, REGION_BLOCKS } from '../../src/engine/pages/pool/names.js';
import { PoolFile } from '../../src/engine/pages/pool/pool-file.js';
import type { NamedRegion } from '../../src/net/storage-client.js';
import { useDirectory } from '../helpers/fixture.js';

const FILE = 'base/5/16384';
const REGIONS = 100;

describe("a branch's random reads of an inherited table", () => {
  const temp = useDirectory('for each test');

  /** `pooled`: the blocks of each region that the pool has. */
  async function questions(pooled: number): Promise<number> {
    const file = temp.path('host-pool');
    const fd = openSync(file, 'w+');
    const pool = { path: file, poolId: PoolFile.create(fd, 64).id, sets: 64, isServed: false };
    closeSync(fd);
    const region = { names: packNames([]), isPooled: false, blocks: REGION_BLOCKS, inherited: REGION_BLOCKS };
    let asked = 0;
    const name = (): Promise<NamedRegion> => {
      asked++;
      return Promise.resolve({ ...pool, ...region, pooled });
    };
    const names = new PoolNames({
      mapsDir: temp.dir,
      owner: null,
      namers: () => [{ nodeId: '1', name }],
      lsnOf: () => lsn(1),
      keeps: () => true,
      log: pino({ level: 'silent' }),
    });
    for (let read = 0; read < 5 * REGIONS; read++) {
      await names.missed(FILE, (read % REGIONS) * REGION_BLOCKS + read, false);
      await turn();
      names.served(FILE, 1);
    }
    return asked;
  }

  it('ask for the names of each region that the pool has', async () => {
    assert.equal(await questions(REGION_BLOCKS / 2), REGIONS);
  });

  it('ask rarely while the pool has almost none of it', async () => {
    assert.equal(await questions(2), 3);
  });
});
