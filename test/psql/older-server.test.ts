/**
 * The describing cases against a server of another major version, whose catalogs differ. The original is
 * still psql 18. SOURCE_MAJOR chooses the server's version. Default: the oldest that a cluster can have.
 */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import path from 'node:path';
import { Instance } from '../../lab/servers/postgres-instance.js';
import { runInitdb } from '../../src/postgres/initdb.js';
import { findPostgres, giveTo } from '../../src/postgres/install.js';
import { MAJORS } from '../../src/engine/majors.js';
import { bindirOf, sourceMajor } from '../logical/source.js';
import { c } from './cases.js';
import { CATALOG_CASES } from './cases18.js';
import { assertSame } from './compare.js';
import { DESCRIBE_CASES, SETUP } from './describe-cases.js';
import { baseEnv, runOurs, runReal } from './harness.js';
import { succeeded, useDirectory } from '../helpers/fixture.js';

/** With libc alone, the locale columns that were renamed in 17 would be empty. Some builds lack ICU. */
const HAS_ICU = "select from pg_collation where collname = 'und-x-icu'";
const ICU_SETUP = [
  "create collation app.german (provider = icu, locale = 'de')",
  "create database german template template0 locale_provider icu icu_locale 'de'",
];

describe('psql with an older server', function () {
  this.timeout(120_000);
  const temp = useDirectory();
  let server: Instance | undefined;
  let major: number;

  before(async () => {
    const wanted = sourceMajor();
    const chosen = wanted === undefined ? undefined : await bindirOf(wanted);
    const bindir = chosen ?? (await findPostgres(MAJORS[0])).bindir;
    const said = execFileSync(path.join(bindir, 'postgres'), ['--version'], { encoding: 'utf8' });
    const version = /\d[\d.]*/.exec(said)![0];
    major = parseInt(version, 10);
    if (wanted !== undefined) assert.equal(major, wanted, `the version in ${bindir}`);
    const install = { ...(await findPostgres()), bindir, version };
    await giveTo(install, temp.dir);
    server = new Instance(install, temp.path('data'), temp.dir, 5432);
    await runInitdb(install, server.dir, [
      '-U',
      'postgres',
      '-A',
      'trust',
      '-E',
      'UTF8',
      '--locale',
      'C',
      '-N',
    ]);
    await server.start({ fsync: 'off', autovacuum: 'off' }, { isDetached: false });
  });

  after(() => server?.stop('SIGQUIT'));

  describe('from 15 on', () => {
    before(async function () {
      if (major < 15) this.skip();
      const hasIcu = (await runReal(c('ICU', HAS_ICU), baseEnv(server!))).stdout.includes('(1 row)');
      for (const sql of [SETUP, ...(hasIcu ? ICU_SETUP : [])]) {
        succeeded(await runReal(c('setup', sql), baseEnv(server!)));
      }
    });

    for (const invocation of [...DESCRIBE_CASES, ...CATALOG_CASES])
      it(invocation.name, () => assertSame(invocation, baseEnv(server!), { atOnce: true }));
  });

  describe('before 15', () => {
    before(function () {
      if (major >= 15) this.skip();
    });

    it('names the version that a command needs', async () => {
      for (const command of ['\\d pg_am', '\\l', '\\dO', '\\dn public', '\\dconfig', '\\dRs+'])
        assert.deepEqual(await runOurs(c(command, command), baseEnv(server!)), {
          stdout: '',
          stderr: `This command needs PostgreSQL 15 or later, but the server has version ${major}.\n`,
          status: 1,
        });
    });

    it("runs the commands that work anyway, and leaves the errors of the user's queries alone", () =>
      assertSame(c('', '\\dt pg_am', '\\du', '\\dn', '\\dx', 'select nosuch'), baseEnv(server!), {
        atOnce: true,
      }));
  });
});
