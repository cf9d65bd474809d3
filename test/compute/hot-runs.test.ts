/** The list of a parent's blocks for a new branch, made by the real library from files without a server. */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { RemoteFiles } from '../../src/compute/pagein/files.js';
import type { PgInstall } from '../../src/postgres/install.js';
import { hotRuns, listHotBlocks, type Prewarmer } from '../../src/compute/warm/prewarm.js';
import { BLCKSZ } from '../../src/engine/page/constants.js';
import { testedLibrary } from '../helpers/cold-postgres.js';
import { useDirectory } from '../helpers/fixture.js';

const BLOCKS = 640;
/** As in marks.h. */
const PRESENT = 2;

describe('the blocks that a server has in use', function () {
  this.timeout(60_000);
  const temp = useDirectory();
  let prewarmer: Prewarmer;

  /** All blocks are present, but the kernel has only the even ones in memory: the others are holes. */
  async function addPartlyCached(file: string, blocks: number): Promise<void> {
    const { dataDir, mapsDir } = prewarmer.pagein;
    new RemoteFiles(dataDir, mapsDir).create(file, blocks, { hasStamps: true });
    await fs.writeFile(path.join(mapsDir, file), Buffer.alloc(blocks, PRESENT));
    await using data = await fs.open(path.join(dataDir, file), 'r+');
    for (let block = 0; block < blocks; block += 2)
      await data.write(Buffer.alloc(BLCKSZ, 1), 0, BLCKSZ, block * BLCKSZ);
  }

  before(async function () {
    if (process.platform !== 'linux') this.skip();
    // The library takes over before main(), so any program with this name will do.
    await fs.copyFile('/bin/sh', temp.path('postgres'));
    prewarmer = {
      install: { bindir: temp.dir, runAs: null } as unknown as PgInstall,
      pagein: {
        library: await testedLibrary(),
        dataDir: temp.path('data'),
        mapsDir: temp.path('maps'),
        agentSocket: temp.path('agent'),
        timeoutMs: 20_000,
      },
      signal: new AbortController().signal,
    };
    await addPartlyCached('base/5/20000', BLOCKS);
    await addPartlyCached('base/5/20001', 10);
  });

  it('are given to a branch in long runs, the small relation first', async () => {
    const runs = (await hotRuns(prewarmer)).map(({ relNumber, first, count }) => [relNumber, first, count]);
    const ofLarge = Array.from({ length: BLOCKS / 64 }, (_, i) => [20_000, BLOCKS - 64 * (i + 1), 64]);
    assert.deepEqual(runs, [[20_001, 0, 10], ...ofLarge]);
  });

  it('are listed for the next start with those in memory first', async () => {
    const file = temp.path('list');
    await listHotBlocks(prewarmer, file, 100 * BLCKSZ);
    const lines = (await fs.readFile(file, 'utf8')).trimEnd().split('\n');
    assert.equal(lines.length, 100);
    for (const line of lines) assert.match(line, /^base\/5\/2000[01] \d*[02468] 1$/);
  });
});
