// A compute switches to another main branch when most storage nodes report one, and not before.
import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import type { StorageLinks } from '../../src/compute/nodes/links.js';
import { MainWatch } from '../../src/compute/nodes/watches.js';
import { MainBranch } from '../../src/storage/node/volumes/main-branch.js';
import type { MainBranchStatus } from '../../src/net/node-status.js';
import { Pace } from '../../src/base/time/pace.js';
import type { StorageClient } from '../../src/net/storage-client.js';
import { silent } from './fake-storage.js';

const told = (volumeId: string, isAgreed = true, generation = 1): MainBranchStatus => ({
  volumeId,
  configuration: { generation, members: [], writeQuorum: 2, readQuorum: 2 },
  isAgreed,
});

describe('the main branch', () => {
  const moves = async (...answers: (MainBranchStatus | undefined | Error)[]): Promise<MainBranchStatus[]> => {
    const clients = answers.map((mainBranch, i) => ({
      nodeId: `n${i}`,
      status: () =>
        mainBranch instanceof Error ? Promise.reject(mainBranch) : Promise.resolve({ mainBranch }),
    }));
    const links = Object.assign(new EventEmitter(), {
      pace: new Pace(),
      connected: () => clients as unknown as StorageClient[],
    });
    const moved: MainBranchStatus[] = [];
    const watch = new MainWatch({
      links: links as unknown as StorageLinks,
      volumeId: 'old',
      log: silent,
      readQuorum: () => 2,
      onOther: (main) => moved.push(main),
    });
    await watch.poll();
    watch.close();
    return moved;
  };

  it('changes for a compute when a read quorum of the newest members agrees', async () => {
    assert.deepEqual(await moves(told('new'), told('new', true, 3), told('old')), [told('new', true, 3)]);
    assert.deepEqual(await moves(told('new'), new Error('away'), told('new')), [told('new')]);
  });

  it('stays while nodes differ, say nothing, or only repeat what they were started with', async () => {
    assert.deepEqual(await moves(told('new'), told('old'), told('old')), []);
    assert.deepEqual(await moves(told('new'), told('newer'), told('old')), []);
    assert.deepEqual(await moves(told('new'), undefined, new Error('away')), []);
    assert.deepEqual(await moves(told('new', false), told('new', false), told('new', false)), []);
  });

  it('is, on a storage node, the one that hosts agreed on, else the one it was told, else its initial one', () => {
    const members = {
      configuration: {
        generation: 1,
        members: [{ id: 'n1', host: 'h', port: 1, zone: '', voter: true }],
        writeQuorum: 1,
        readQuorum: 1,
      },
      retired: [],
      replacing: {},
      homes: {},
      hosts: [],
    };
    let document: string | null = null;
    const main = (): [string, string | null] => [branch.volumeId, branch.agreed?.volumeId ?? null];
    const branch = new MainBranch({ volumeId: 'first', told: 'restored', document: () => document });
    assert.deepEqual(main(), ['restored', null]);
    assert.equal(new MainBranch({ volumeId: 'first', told: '', document: () => null }).volumeId, 'first');
    const branches = [{ name: 'dev', volumeId: 'd' }];
    document = JSON.stringify({ ...members, branches });
    assert.deepEqual(main(), ['restored', null]);
    document = JSON.stringify({ ...members, branches: [...branches, { name: 'main', volumeId: 'agreed' }] });
    assert.deepEqual(main(), ['agreed', 'agreed']);
  });
});
