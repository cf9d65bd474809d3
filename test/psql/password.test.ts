/** Passwords against PostgreSQL's own hashing, and logging in with them. */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { scramVerifier } from '../../src/pgwire/client/password.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { THOROUGH } from '../helpers/thorough.js';
import { baseEnv, runOurs, runReal } from './harness.js';
import { succeeded } from '../helpers/fixture.js';

const HEART = 'I \u2764\ufe0f pg';
/** Unicode 3.2 has no elephant, so the selector after the heart stays. */
const ELEPHANT = 'I \u2764\ufe0f \u{1f418}';

describe('psql: hashing of passwords', function () {
  this.timeout(THOROUGH ? 900_000 : 60_000);
  let server: PlainPostgres;

  before(async () => {
    server = await startPlainPostgres();
    await server.sql('create role other login');
    const hba = path.join(server.dataDir, 'pg_hba.conf');
    await fs.writeFile(hba, `local all other md5\n${await fs.readFile(hba, 'utf8')}`);
    await server.sql('select pg_reload_conf()');
  });
  after(() => server?.destroy());

  const STORED = `select rolpassword from pg_authid where rolname = 'other'`;

  it('produces the verifier that the server makes of the same text', async () => {
    const passwords = [HEART, ELEPHANT, '\u00ad', 'a\u200bb', '\u2168\t', '\u05d0\u00a01', 'a\u0340'];
    for (let code = 0x80; code < 0x30000; code += THOROUGH ? 7 : 1 + (code >> 5)) {
      if (code >= 0xd800 && code <= 0xdfff) continue;
      const char = String.fromCodePoint(code);
      passwords.push(`a\u00ad${char}`, `\u05d0\u00ad${char}\u05d0`);
    }
    const client = await server.client();
    try {
      await client.query('set scram_iterations = 1; set synchronous_commit = off');
      for (const password of passwords) {
        await client.query(`alter role other password ${client.escapeLiteral(password)}`);
        const theirs = (await client.query<{ rolpassword: string }>(STORED)).rows[0]!.rolpassword;
        const salt = Buffer.from(theirs.split(/[:$]/)[2]!, 'base64');
        assert.equal(scramVerifier(password, 1, salt), theirs, encodeURIComponent(password));
      }
    } finally {
      await client.end();
    }
  });

  for (const [setting, password, stored] of [
    ['scram_iterations = 100001', HEART, /^SCRAM-SHA-256\$100001:/],
    ['scram_iterations = default', ELEPHANT, /^SCRAM-SHA-256\$4096:/],
    ['password_encryption = md5', HEART, /^md5[0-9a-f]{32}$/],
  ] as const)
    it(`follows ${setting}, and both programs log in with "${password}"`, async () => {
      const args = ['-X', '-c', `set ${setting}`, '-c', '\\password other'];
      succeeded(await runOurs({ args, stdin: `${password}\n${password}\n` }, baseEnv(server)));
      assert.match(String((await server.sql(STORED))[0]!['rolpassword']), stored);
      const env = { ...baseEnv(server), PGUSER: 'other', PGPASSWORD: password };
      const login = { args: ['-XwAtc', 'select current_user'] };
      for (const run of [runReal, runOurs])
        assert.deepEqual(await run(login, env), { stdout: 'other\n', stderr: '', status: 0 });
      assert.equal((await runOurs(login, { ...env, PGPASSWORD: `${password}!` })).status, 2);
    });
});
