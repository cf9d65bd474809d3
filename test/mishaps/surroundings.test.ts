/** What surrounds a running cluster is cleaned or moved, and another account runs commands on it. */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { eventually } from '../helpers/cluster.js';
import { ROOT } from '../install/user.js';
import { UserCluster } from './user-cluster.js';
import { succeeded } from '../helpers/fixture.js';
import { thorough } from '../helpers/thorough.js';

describe('a running cluster', function () {
  this.timeout(180_000);
  let cluster: UserCluster;
  let port: number;
  let programs: string;

  const postgresPid = async (): Promise<number | null> => (await cluster.status()).computes[0]!.postgresPid;
  async function crashPostgres(): Promise<void> {
    const pid = (await postgresPid())!;
    process.kill(pid, 'SIGKILL');
    await eventually('PostgreSQL runs again', async () => ![null, pid].includes(await postgresPid()));
  }

  before(async () => {
    cluster = await UserCluster.place();
    // The path is too long for the sockets of a branch, as that of most projects is.
    cluster.dir = path.join(cluster.home, 'projects/shop/aurora-data');
    cluster.user.env['TMPDIR'] = path.join(cluster.home, 'tmp');
    cluster.user.env['XDG_DATA_HOME'] = path.join(cluster.home, 'd');
    programs = cluster.user.env['AURORA_PG_BINDIR']!;
    await cluster.must(`mkdir tmp && ln -s ${path.dirname(programs)} 18.a`);
    port = await cluster.initdb(1, '--pg-bindir 18.a/bin');
    await cluster.must('aurora start && aurora psql -c "create table item as select 1 as id"');
    await cluster.must('aurora branch create dev');
  });
  after(() => cluster.destroy());

  it('keeps nothing in the temporary directory', async () => {
    assert.deepEqual(await fs.readdir(path.join(cluster.home, 'tmp')), []);
    assert.ok((await cluster.status('--branch dev')).socketDir.startsWith(path.join(cluster.home, 'd/')));
  });

  it("makes again what it had in the user's cache", async () => {
    await cluster.must('rm -r .cache');
    await crashPostgres();
    await cluster.must('rm -r .cache && aurora compute suspend primary --branch dev && rm -r .cache');
    assert.equal(await cluster.value(port, 'table item'), 1);
    assert.equal(await cluster.must('aurora psql --branch dev -Atc "table item"'), '1\n');
  });

  it('uses another PostgreSQL when a version manager has moved its own, and says so', async () => {
    await cluster.must('mv 18.a 18.b');
    await crashPostgres();
    assert.equal(await cluster.value(port, 'table item'), 1);
    assert.match(
      await cluster.must('aurora restart'),
      /warning: PostgreSQL is no longer in \S+18\.a\/bin, so /,
    );
    assert.doesNotMatch(await cluster.must('aurora restart --pg-bindir 18.b/bin'), /warning/);
    assert.match((await cluster.processes()).join('\n'), /18\.b\/bin\/postgres /);
  });

  it('is not stopped by a restart that could not start it', async () => {
    const pid = await postgresPid();
    const home = cluster.dir;
    const failures: [line: string, undo: string | null, error: RegExp][] = [
      ['aurora restart --pg-bindir /usr', null, /could not run \/usr\/postgres/],
      ['mv 18.b 18.c; AURORA_PG_BINDIR=/usr aurora restart', 'mv 18.c 18.b', /is no longer in/],
      ['AURORA_COMPUTE_SETTINGS=yes aurora restart', null, /is not JSON/],
      [`AURORA_COMPUTE_SETTINGS='{"keepCache": 1}' aurora restart`, null, /_SETTINGS, .*"keepCache" must be/],
      [`AURORA_STORAGE_SETTINGS='{"leaveOut": "0/1"}' aurora restart`, null, /"leaveOut" must be a list/],
      [`chmod a-w ${home}/log; aurora restart`, `chmod u+w ${home}/log`, /could not write to \S+\/log"/],
      [`mv ${home}/secret s; aurora restart`, `mv s ${home}/secret`, /could not read the cluster secret/],
    ];
    for (const [line, undo, error] of failures) {
      const { status, stderr } = await cluster.run(line);
      if (undo) await cluster.must(undo);
      assert.deepEqual([status, error.test(stderr), /was not stopped/.test(stderr)], [1, true, true], stderr);
    }
    assert.equal(await postgresPid(), pid);
  });

  thorough(
    'takes its programs from the next installation when the one that started it is removed',
    async () => {
      const parts = ['bin', 'dist', 'src', 'templates', 'package.json', 'oclif.manifest.json'];
      await cluster.must(`mkdir tree && cp -r ${parts.map((part) => path.join(ROOT, part)).join(' ')} tree`);
      await cluster.must(`ln -s ${ROOT}/node_modules tree && tree/bin/aurora restart`);
      await cluster.must('tree/bin/aurora compute suspend primary --branch dev && rm -r tree');
      assert.equal(await cluster.must('aurora psql --branch dev -Atc "table item"'), '1\n');
      // The node runs a command of its own for this.
      await cluster.must(
        `aurora branch create brief --no-compute --expires $(date -u -d '+8 seconds' +%FT%TZ)`,
      );
      await eventually(
        'the branch has expired',
        async () => !(await cluster.must('aurora branch list')).includes('brief'),
      );
      process.kill(cluster.pid('storage-1'), 'SIGKILL');
      await eventually(
        'the node is back',
        async () => (await cluster.status()).storage[0]!.restarts?.count === 1,
      );
      assert.equal(await cluster.value(port, 'insert into item values (2) returning id'), 2);
    },
  );

  it('fails its check while clients cannot query', async () => {
    await cluster.must('aurora restart -o "-c max_connections=12"');
    while (await cluster.connect(port).catch(() => null));
    const { status, stdout } = await cluster.run('aurora status --check');
    cluster.closeSessions();
    assert.deepEqual([status, stdout.split(':', 2).join(':')], [1, 'aurora: clients cannot query'], stdout);
    await eventually(
      'the check passes',
      async () => (await cluster.run('aurora status --check')).status === 0,
    );
  });

  describe('of another account', () => {
    const asRoot = { asRoot: true };
    const files = (): Promise<string> =>
      cluster.must(`find ${cluster.dir} d ! -name 'term-*' ! -uid $(id -u)`);
    before(function () {
      if (process.getuid?.() !== 0) this.skip();
    });

    it('refuses root before it changes anything, with the command to use', async () => {
      await cluster.must('aurora stop --branch dev');
      const pid = await postgresPid();
      const refused = [
        ...['restart', 'start', 'branch create x', 'replica add r1', 'psql --branch dev -c select'],
        ...[
          'psql --as-of now -c select',
          'api key create ci',
          'storage pool --size 0',
          'config reset work_mem --branch dev',
        ],
      ];
      for (const command of refused) {
        const { status, stderr } = await cluster.run(`aurora ${command}`, asRoot);
        assert.notEqual(status, 0, command);
        assert.match(
          stderr,
          /belongs to the account "nobody", and "root" may not change it/,
          `${command}: ${stderr}`,
        );
        assert.match(stderr, new RegExp(`sudo -u nobody env AURORA_HOME=\\S+ aurora ${command}\\n`));
      }
      assert.deepEqual([await files(), await postgresPid()], ['', pid]);
    });

    it('lets root look at it and stop it', async () => {
      const allowed = [
        'status --check',
        'logs -n 1',
        'inspect volume',
        'branch list',
        'top --once',
        'reload',
        'stop',
      ];
      for (const command of allowed) {
        succeeded(await cluster.run(`aurora ${command}`, asRoot), command);
      }
      assert.equal(await files(), '');
      await cluster.must('aurora start');
    });
  });
});
