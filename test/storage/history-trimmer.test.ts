/** Which history a node trims for disk space, when, and how much. e2e/small-disk shows that the space comes back. */
import assert from 'node:assert/strict';
import { pino } from 'pino';
import {
  HistoryTrimmer,
  PATIENCE_MS,
  type TrimmerParts,
} from '../../src/storage/node/volumes/history-trimmer.js';

const MIB = 1024 * 1024;

interface FakeVolume {
  since: number;
  mib: number;
  isOpen: boolean;
  openings: number;
}

describe('a node that is short of disk space', () => {
  let disk: { full: boolean; usableBytes: number; writtenBytes: number };
  let all: Record<'main' | 'closed' | 'tiny', FakeVolume>;
  let now: number;
  let trimmer: HistoryTrimmer;

  const volumeOf = (fake: FakeVolume): unknown => ({
    history: {
      gc: {
        disk: { pagesBytes: 0 },
        spare: { since: fake.since, bytes: fake.mib * MIB },
        measured: async () => undefined,
        trim(bytes: number) {
          const given = Math.min(bytes, fake.mib * MIB);
          fake.mib -= given / MIB;
          return given;
        },
      },
    },
  });
  const left = (): number[] => [all.closed.mib, all.main.mib];

  async function after(ms: number, writtenMib = 0): Promise<void> {
    now += ms;
    disk.writtenBytes += writtenMib * MIB;
    await trimmer.check();
  }

  beforeEach(() => {
    disk = { full: false, usableBytes: 1000 * MIB, writtenBytes: 0 };
    now = 0;
    all = {
      main: { since: 20, mib: 100, isOpen: true, openings: 0 },
      closed: { since: 10, mib: 30, isOpen: false, openings: 0 },
      tiny: { since: 5, mib: 1, isOpen: false, openings: 0 },
    };
    type Id = keyof typeof all;
    const open = async (id: Id, work: (volume: unknown) => unknown): Promise<unknown> => {
      all[id].openings++;
      return work(volumeOf(all[id]));
    };
    const parts = {
      homeId: 'main',
      disk,
      reserveBytes: 64 * MIB,
      volumes: {
        find: (id: Id) => (all[id].isOpen ? volumeOf(all[id]) : null),
        with: open,
        visit: (_: string, id: Id, work: (volume: unknown) => unknown) => open(id, work),
      },
      branches: {
        ready: (['closed', 'tiny'] as const).map((id) => ({
          row: { volumeId: id },
          closings: 0,
          use: { bytes: async () => all[id].mib * MIB + 10 * MIB },
        })),
      },
      now: () => now,
    };
    trimmer = new HistoryTrimmer(parts as unknown as TrimmerParts, pino({ level: 'silent' }));
  });

  it('trims nothing while there is space, or while nothing is written', async () => {
    await after(1000, 50);
    disk.usableBytes = 100 * MIB;
    await after(10 * PATIENCE_MS);
    await after(10 * PATIENCE_MS);
    assert.deepEqual([...left(), all.closed.openings], [30, 100, 0]);
  });

  it('trims the oldest first, in proportion to its writes, and no more than it lacks', async () => {
    disk.usableBytes = 100 * MIB;
    await after(1000, 5);
    assert.deepEqual(left(), [10, 100]);
    disk.usableBytes = 177 * MIB;
    await after(1000, 50);
    assert.deepEqual([...left(), all.tiny.openings], [0, 95, 0]);
  });

  it('waits a moment when the disk is suddenly full, and then trims what lets it continue', async () => {
    Object.assign(disk, { full: true, usableBytes: 40 * MIB });
    await after(0);
    await after(PATIENCE_MS - 1);
    assert.deepEqual(left(), [30, 100]);
    await after(1);
    assert.deepEqual(left(), [10, 100]);
  });

  it('keeps a history that is too small to help', async () => {
    Object.assign(disk, { full: true, usableBytes: 10 * MIB });
    [all.closed.mib, all.main.mib] = [10, 10];
    await after(0);
    await after(10 * PATIENCE_MS);
    assert.deepEqual(left(), [10, 10]);
  });

  it('trims the last of its history, however little, when its own WAL has filled the disk', async () => {
    [all.closed.mib, all.main.mib] = [0, 9];
    disk.usableBytes = 100 * MIB;
    await after(1000, 1);
    assert.deepEqual(left(), [0, 5]);
    Object.assign(disk, { full: true, usableBytes: 60 * MIB });
    await after(PATIENCE_MS);
    assert.deepEqual(left(), [0, 0]);
  });
});
