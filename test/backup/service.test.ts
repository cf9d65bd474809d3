/** What a node keeps for the backups, and what the nodes' reports mean together. */
import assert from 'node:assert/strict';
import { pino } from 'pino';
import type { BackupSettings } from '../../src/archive/settings.js';
import { backupReport, mayBeTakenOver } from '../../src/cluster/status/backup.js';
import type { NodeStatus } from '../../src/net/node-status.js';
import { BackupService, type BackupParts } from '../../src/storage/volume/archive/backup-service.js';
import { useDirectory } from '../helpers/fixture.js';

const GIB = 1024 ** 3;

describe('WAL that the backups lack', () => {
  const temp = useDirectory('for each test');

  it('is kept until the disk is nearly full, and then given up with an error', () => {
    const errors: string[] = [];
    const disk = { short: false, freeBytes: 10 * GIB };
    const parts = {
      dir: temp.dir,
      disk,
      log: { startLsn: GIB, durableEnd: 101 * GIB },
    } as unknown as BackupParts;
    const service = new BackupService(
      parts,
      pino({ level: 'error' }, { write: (line) => errors.push(line) }),
    );
    service.settings = { place: {}, form: { segmentSize: GIB }, maxLagBytes: null } as BackupSettings;
    assert.deepEqual([service.neededLsn(), errors], [GIB, []]);
    Object.assign(disk, { short: true, freeBytes: 2 * GIB });
    assert.deepEqual([service.neededLsn(), service.neededLsn()], [50 * GIB, 50 * GIB]);
    assert.equal(errors.length, 1);
    assert.match(errors[0]!, /the disk is nearly full; the backups will have a gap/);
  });
});

describe('the failure of one node to write the backups', () => {
  const node = (id: string, active: boolean, problem: string | null): NodeStatus => {
    const backup = {
      version: 1,
      url: 'file:///b',
      archivedLsn: null,
      behindMs: 0,
      gap: null,
      base: null,
      making: null,
    };
    return { id, backup: { ...backup, active, problem } } as NodeStatus;
  };
  const failed = node('1', true, 'read-only');

  it('is not final before the others have tried', () => {
    assert.equal(mayBeTakenOver([failed, node('2', false, null)]), true);
    assert.equal(mayBeTakenOver([failed, node('2', true, 'read-only')]), false);
    assert.equal(mayBeTakenOver([failed]), false);
  });

  it('is no problem once another writes them', () => {
    const { node: writer, problem } = backupReport([failed, node('2', true, null)])!;
    assert.deepEqual([writer, problem], ['2', null]);
  });
});
