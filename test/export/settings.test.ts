/** Settings files of an export: the user's lines stay; ours, and those without effect, do not. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { readTemplate } from '../../src/cluster/create/templates.js';
import { templateLines, withoutIgnored, withoutTemplate } from '../../src/cluster/export/settings.js';

/** Every version of the two templates that a release has had. */
const VERSIONS = path.join(import.meta.dirname, 'templates');
const PLAIN = 'work_mem = 4MB\n# Add settings for extensions here\n';

describe('settings files of an export', () => {
  for (const name of ['postgresql.conf', 'pg_hba.conf']) {
    const versions = readdirSync(VERSIONS)
      .filter((file) => file.endsWith(name))
      .map((file) => readFileSync(path.join(VERSIONS, file), 'utf8'));

    it(`lack the part that any release's initdb has appended to ${name}`, async () => {
      const lines = await templateLines(name);
      assert.ok(versions.length > 1);
      for (const version of versions) assert.equal(withoutTemplate(`${PLAIN}\n${version}`, lines), PLAIN);
      assert.equal(withoutTemplate(PLAIN, lines), PLAIN);
    });

    it(`are tested with the current template of ${name}`, async () => {
      assert.ok(
        versions.includes(await readTemplate(name)),
        `add a copy of templates/${name} to ${VERSIONS}`,
      );
    });
  }

  it('keep lines of that part that were changed or added', async () => {
    const template = await readTemplate('postgresql.conf');
    const edited = `${template.replace('io_workers = 16', 'io_workers = 8')}\nshared_buffers = 1GB\n`;
    assert.notEqual(edited.indexOf('io_workers = 8'), -1);
    assert.equal(
      withoutTemplate(`${PLAIN}\n${edited}`, await templateLines('postgresql.conf')),
      `${PLAIN}\nio_workers = 8\n\nshared_buffers = 1GB\n`,
    );
  });

  it('have comments in place of settings that the cluster ignored', () => {
    const names: string[] = [];
    const text = "archive_mode = on\nwork_mem='8MB'\n  FSYNC off # fast\n#wal_level = minimal\n";
    const plain = withoutIgnored(text, (name) => names.push(name));
    assert.deepEqual(names, ['archive_mode', 'fsync']);
    const lines = plain.split('\n');
    assert.match(lines[0]!, /^#archive_mode = on {3}# was not in effect/);
    assert.equal(lines[1], "work_mem='8MB'");
    assert.match(lines[2]!, /^# {2}FSYNC off # fast {3}# was not/);
    assert.deepEqual(lines.slice(3), ['#wal_level = minimal', '']);
  });
});
