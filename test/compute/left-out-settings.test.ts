import { strict as assert } from 'node:assert';
import { DbError } from '../../src/base/errors.js';
import { withLeftOut, withPlaces } from '../../src/compute/settings/trial.js';

const VOLUME = `# Do not edit\nshared_buffers = '3000GB'\nwork_mem = '5MB'\nold.name = 'it''s'\n`;
const STARTED = `# Do not edit\n# left out: shared_buffers = '3000GB'\nwork_mem = '5MB'\n# left out: old.name\n`;

describe('settings that a start left out', () => {
  it('are replaced by the value in use, if PostgreSQL knows them', async () => {
    const inUse = (name: string): Promise<string> =>
      name === 'shared_buffers'
        ? Promise.resolve('16384')
        : Promise.reject(new DbError('COMPUTE_BAD_SETTINGS', 'unrecognized'));
    assert.equal(await withPlaces(VOLUME, STARTED, inUse), `${STARTED}shared_buffers = '16384'\n`);
    const other = (): Promise<string> => Promise.reject(new Error('no such program'));
    await assert.rejects(withPlaces(VOLUME, STARTED, other), /no such program/);
  });

  it('stay in the volume when ALTER SYSTEM changes another setting', () => {
    const started = `work_mem = '5MB'\nshared_buffers = '16384'\n`;
    const kept = `shared_buffers = '3000GB'\nold.name = 'it''s'\n`;
    const cases: [altered: string, stored: string][] = [
      [`shared_buffers = '16384'\nwork_mem = '6MB'\n`, `work_mem = '6MB'\n${kept}`],
      [`shared_buffers = '16384'\n`, kept],
      [`work_mem = '5MB'\n`, `work_mem = '5MB'\nold.name = 'it''s'\n`],
      [
        `work_mem = '5MB'\nshared_buffers = '1GB'\n`,
        `work_mem = '5MB'\nshared_buffers = '1GB'\nold.name = 'it''s'\n`,
      ],
    ];
    for (const [altered, stored] of cases) assert.equal(withLeftOut(VOLUME, started, altered), stored);
    const unended = `shared_buffers = '16384'\nwork_mem = '6MB'`; // as a program may write it
    assert.equal(withLeftOut(VOLUME, started, unended), `work_mem = '6MB'\n${kept}`);
    assert.equal(withLeftOut(`a = 1\n`, `a = 1\n`, `b = 2\n`), `b = 2\n`);
  });
});
