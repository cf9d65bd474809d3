import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { aurora } from '../commands/cli.js';
import { tempDirectory } from '../helpers/fixture.js';

describe('a major version that is newer than this release', () => {
  let temporary: Awaited<ReturnType<typeof tempDirectory>>;
  const at = (name: string): string => path.join(temporary.dir, name);

  before(async () => {
    temporary = await tempDirectory();
    await fs.mkdir(at('data/global'), { recursive: true });
    await fs.writeFile(at('data/PG_VERSION'), '20\n');
    await fs.writeFile(at('data/global/pg_control'), Buffer.alloc(8192));
    await fs.writeFile(at('postgres'), '#!/bin/sh\necho "postgres (PostgreSQL) 20.0"\n', { mode: 0o755 });
  });
  after(() => temporary.remove());

  const commands: Record<string, () => string[]> = {
    import: () => ['import', at('data'), '-D', at('new')],
    'import --check': () => ['import', at('data'), '--check'],
    'initdb --pg-version': () => ['initdb', '-D', at('new'), '--pg-version', '20'],
    'initdb --pg-bindir': () => ['initdb', '-D', at('new'), '--pg-bindir', temporary.dir],
  };
  for (const [name, args] of Object.entries(commands))
    it(`is said to be not supported yet, by ${name}`, async () => {
      const { status, stderr } = await aurora(args());
      assert.equal(status, 1);
      assert.match(stderr, /is not supported yet/);
      assert.doesNotMatch(stderr, /pg_upgrade/);
    });
});
