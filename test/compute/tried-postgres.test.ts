/** PostgreSQL and the page-in library are tried once, and again when something about them has changed. */
import assert from 'node:assert/strict';
import { chownSync, existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { execFileSync } from 'node:child_process';
import pino from 'pino';
import { otherGroups } from '../../src/postgres/account.js';
import { findPostgres, serverCommand } from '../../src/postgres/install.js';
import {
  copyTried,
  forgetTried,
  lastInstall,
  triedPostgres,
  currentInstall,
} from '../../src/compute/run/tried-postgres.js';
import { useDirectory } from '../helpers/fixture.js';

/** An account that owns nothing. */
const NOBODY = 65534;
const log = pino({ level: 'silent' });

describe("the cached check of the last start's PostgreSQL", function () {
  this.timeout(60_000);
  const temp = useDirectory();
  let program: string;
  let ran: string;
  const wishes = (sockets: string): Parameters<typeof triedPostgres>[0] => ({
    pgBindir: temp.path('bin'),
    runAs: null,
    socketDir: temp.path(sockets),
  });
  /** How often the program was asked for its version since the last check. */
  const asked = async (): Promise<number> => {
    const lines = existsSync(ran) ? await fs.readFile(ran, 'utf8') : '';
    await fs.rm(ran, { force: true });
    return lines.split('\n').length - 1;
  };

  before(async () => {
    await fs.chmod(temp.dir, 0o777);
    program = temp.path('bin', 'postgres');
    ran = temp.path('ran');
    for (const directory of ['bin', 'sockets', 'others']) await fs.mkdir(temp.path(directory));
    const { bindir } = await findPostgres();
    await fs.writeFile(program, `#!/bin/sh\necho >> '${ran}'\nexec '${bindir}/postgres' "$@"\n`);
    await fs.chmod(program, 0o755);
  });

  it('saves the next start from running the program', async () => {
    assert.equal(lastInstall(wishes('sockets')), null);
    const first = await triedPostgres(wishes('sockets'), log);
    assert.ok((await asked()) > 0);
    assert.deepEqual(await triedPostgres(wishes('sockets'), log), first);
    assert.deepEqual(lastInstall(wishes('sockets')), first.install);
    assert.equal(await asked(), 0);
  });

  it('is valid for a compute with the same setup', async () => {
    await copyTried(wishes('sockets').socketDir, wishes('others').socketDir);
    await triedPostgres(wishes('others'), log);
    assert.equal(await asked(), 0);
  });

  it('is not valid for another program, account or preference', async () => {
    const later = new Date(Date.now() + 60_000);
    await fs.utimes(program, later, later);
    assert.equal(lastInstall(wishes('sockets')), null);
    await triedPostgres(wishes('sockets'), log);
    assert.ok((await asked()) > 0);
    assert.equal(lastInstall({ ...wishes('sockets'), pgBindir: null }), null);
    await forgetTried(wishes('sockets'));
    assert.equal(lastInstall(wishes('sockets')), null);
  });

  it('is ignored when another account could have written it', async function () {
    if (process.getuid?.() !== 0) return this.skip();
    await triedPostgres(wishes('sockets'), log);
    const [observe] = await fs.readdir(wishes('sockets').socketDir);
    chownSync(path.join(wishes('sockets').socketDir, observe!), NOBODY, NOBODY);
    assert.equal(lastInstall(wishes('sockets')), null);
  });

  it('is invalidated by a release that replaces the program while the daemon runs', async () => {
    const { install } = await triedPostgres(wishes('others'), log);
    await asked();
    assert.deepEqual(await currentInstall(wishes('others'), install), install);
    assert.equal(await asked(), 0);
    await fs.writeFile(program, '#!/bin/sh\necho "postgres (PostgreSQL) 18.99"\n');
    assert.equal((await currentInstall(wishes('others'), install)).version, '18.99');
    await fs.writeFile(program, '#!/bin/sh\necho "postgres (PostgreSQL) 20.0"\n');
    await assert.rejects(currentInstall(wishes('others'), install), { code: 'CLUSTER_WRONG_POSTGRES' });
  });

  it('lets the server run with all groups of its account', async function () {
    if (process.getuid?.() !== 0) return this.skip();
    const runAs = { name: 'pg', uid: NOBODY, gid: NOBODY };
    await fs.writeFile(temp.path('group'), 'ssl-cert:x:4101:www,pg\nother:x:4102:pg2\n');
    await fs.writeFile(program, '#!/bin/sh\necho "$(id -u)|$(id -G)|$WORDS|$1"\n');
    const install = { bindir: path.dirname(program), version: '18.0', runAs };
    const groups = otherGroups(runAs, temp.path('group'));
    const { file, args, options } = serverCommand(install, ['a "b"'], { WORDS: '$c d' }, groups);
    assert.equal(
      String(execFileSync(file, args, { ...options, cwd: temp.dir })),
      `${NOBODY}|${NOBODY} 4101|$c d|a "b"\n`,
    );
  });
});
