/** A node that still lacks pages of an instant restore does not start without the file that says where they are. */
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { pino } from 'pino';
import { InstantRestore } from '../../src/storage/volume/pages/instant-restore.js';
import { watchGuards } from '../helpers/guards.js';
import { useDirectory } from '../helpers/fixture.js';

describe('the file of an instant restore', () => {
  const assertReached = watchGuards();
  const temp = useDirectory('for each test');

  /** `lsn`: that of the base backup whose pages the store lacks. */
  function open(lsn: number | null): InstantRestore | null {
    const parts = { dir: temp.dir, pages: { parts: { unfetched: { lsn } } } };
    return InstantRestore.of(parts as Parameters<typeof InstantRestore.of>[0], pino({ level: 'silent' }));
  }
  const write = (text: string): void => fs.writeFileSync(temp.path('instant-restore.json'), text);

  it('may be missing only if the node has all pages', () => {
    assert.equal(open(null), null);
    assert.throws(() => open(8), { code: 'NODE_RESTORE_FILE', message: /it is missing$/ });
    assertReached('restore without its own file');
  });

  it('is refused if it names another base backup', () => {
    const base = { id: 'b', lsn: 16, packs: { name: 'p' }, index: [] };
    write(
      JSON.stringify({ mode: 'fill', place: { url: `file://${temp.dir}` }, volumeId: 'v', pin: 'p', base }),
    );
    assert.throws(() => open(8), { code: 'NODE_RESTORE_FILE', message: /it is that of another restore$/ });
    assertReached('restore without its own file');
  });

  it('is refused if it is damaged', () => {
    write('{"mode": "fill", "key": "');
    assert.throws(() => open(8), { code: 'NODE_RESTORE_FILE', message: /it is damaged$/ });
    assertReached('damaged file of a restore');
  });
});
