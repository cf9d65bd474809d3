/** Settings files of a running PostgreSQL on their way into the volume. */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { pino } from 'pino';
import { CONFIG_FILES } from '../../src/compute/files/volume-files.js';
import { ConfigFiles } from '../../src/compute/settings/stored-files.js';
import { SettingsWarnings } from '../../src/compute/settings/trial.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';

const ALTERED = 'postgresql.auto.conf';

describe('changes to settings files', function () {
  this.timeout(60_000);
  let server: PlainPostgres;
  let files: ConfigFiles;
  const warnings = new SettingsWarnings();

  before(async () => {
    // Without the page-in library nothing is logged, and nothing sets this.
    server = await startPlainPostgres({ settings: { 'aurora.logged': '0/0' } });
    const { dataDir, socketDir, port, install } = server;
    files = new ConfigFiles({
      dataDir,
      socketDir,
      port,
      install,
      root: path.dirname(dataDir),
      settings: {},
      superuser: 'postgres',
      secret: Buffer.alloc(32, 1),
      warnings,
      log: pino({ level: 'silent' }),
    });
  });
  after(async () => {
    await files?.close();
    await server?.destroy();
  });

  it('do not include the file that ALTER SYSTEM is about to replace, whenever it is checked', async () => {
    const file = path.join(server.dataDir, ALTERED);
    const started = `work_mem = '5MB'\nshared_buffers = '16384'\n`;
    await fs.writeFile(file, started);
    // The start has left out what the volume has.
    const volume = `work_mem = '5MB'\nshared_buffers = '3000GB'\n`;
    warnings.rewritten.set(ALTERED, Buffer.from(started));
    warnings.set('ignored', 'shared_buffers');
    const others = await Promise.all(
      CONFIG_FILES.filter((name) => name !== ALTERED).map(async (name) => ({
        name,
        content: await fs.readFile(path.join(server.dataDir, name)),
      })),
    );
    await files.start([...others, { name: ALTERED, content: Buffer.from(volume) }]);
    for (const size of [6, 7]) {
      const next = `work_mem = '${size}MB'\nshared_buffers = '16384'\n`;
      await files.alter(ALTERED, Buffer.from(next));
      await files.sync(); // the old file is still there
      assert.equal(warnings.rewritten.get(ALTERED)?.toString(), next);
      // As ALTER SYSTEM does. The periodic check would take a file that is empty for a moment for an edit.
      await fs.writeFile(`${file}.tmp`, next);
      await fs.rename(`${file}.tmp`, file);
      await files.sync();
    }
    assert.equal(warnings.text, 'shared_buffers', 'the next start tries again what this one went without');
    // By hand, and as it was before.
    await fs.writeFile(file, `work_mem = '6MB'\n`);
    await files.sync();
    assert.equal(warnings.text, null);
  });

  it('include none that is missing or empty, apart from an empty pg_ident.conf, nor what ALTER SYSTEM makes of one', async () => {
    const lost = { code: 'COMPUTE_BAD_SETTINGS', message: /is missing or empty/ };
    const [altered, rules] = [path.join(server.dataDir, ALTERED), path.join(server.dataDir, 'pg_hba.conf')];
    await fs.rename(altered, `${altered}.away`);
    await assert.rejects(files.sync(), lost);
    await assert.rejects(files.alter(ALTERED, Buffer.from('jit = on\n')), lost);
    await fs.rename(`${altered}.away`, altered);
    await files.sync();
    await fs.truncate(path.join(server.dataDir, 'pg_ident.conf'));
    await files.sync();
    await fs.truncate(rules);
    await assert.rejects(files.sync(), lost);
  });
});
