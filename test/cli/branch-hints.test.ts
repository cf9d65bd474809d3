/** --branch on every command about a cluster, and in every hint; and the lifetimes of branches. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { parseLifetime } from '../../src/cli/flags/branch-flags.js';
import { withBranch, withHintFields, type KnownCommand } from '../../src/cli/hints/branch-hints.js';
import { withDirectory } from '../../src/cli/gateway-access.js';
import { endpoints } from '../../src/cluster/status/status.js';
import { packageRoot } from '../../src/base/package-root.js';

/** Commands about all branches at once (nodes, certificates, hosts), about a named one, main or the one that Git chooses, or about no existing cluster. */
const WITHOUT_BRANCH =
  /^(storage:(add|remove|replace|vote|pool|rejoin|start|stop)|(cert|token|host|branch|lab|follow):.*|(api|dev)(:.*)?|trace:show|join|serve|initdb|import|upgrade|completion)$/;

describe('commands about a branch', () => {
  const read = (file: string): string => readFileSync(path.join(packageRoot(), file), 'utf8');
  const commands = Object.values(
    (JSON.parse(read('oclif.manifest.json')) as { commands: Record<string, KnownCommand> }).commands,
  );
  const branch = { name: 'pr/7', root: '/my data/branches/0a', home: '/my data' };
  const rewritten = (text: string): string => withBranch(text, branch, commands);

  it('all accept --branch', () => {
    assert.ok(commands.length > 50);
    for (const { id, flags } of commands) assert.equal('branch' in flags, !WITHOUT_BRANCH.test(id), id);
  });

  it('get --branch wherever the sources name them', () => {
    const names = commands.filter(({ flags }) => 'branch' in flags).map(({ id }) => id.replaceAll(':', ' '));
    const bare = new RegExp(
      `[ '"\`(]aurora (${names.join('|')})(?![\\w:-])(?! --branch)(?!.* (-D|--listen|--branch)\\b)`,
    );
    let seen = 0;
    for (const dir of ['src', 'commands'])
      for (const file of readdirSync(path.join(packageRoot(), dir), { recursive: true, encoding: 'utf8' }))
        for (const line of file.endsWith('.ts') ? read(path.join(dir, file)).split('\n') : []) {
          // Each string on its own, as it is printed.
          const texts = /^\s*(\/\/|\/?\*)/.test(line) ? [] : line.split(/['`]/).map((text) => ` ${text}`);
          for (const text of texts.filter((one) => bare.test(one))) {
            assert.doesNotMatch(rewritten(text), bare, `${dir}/${file}`);
            seen++;
          }
        }
    assert.ok(seen > 50);
  });

  it('are rewritten one by one, and only where they mean the branch', () => {
    for (const [text, wanted = text] of [
      [
        '"aurora compute stop a && aurora compute start a"',
        '"aurora compute stop --branch pr/7 a && aurora compute start --branch pr/7 a"',
      ],
      [`Look: aurora status -D '/my data/branches/0a'`, `Look: aurora status --branch pr/7 -D '/my data'`],
      [`aurora storage start 1 -D '/my data/branches/0a'`, `aurora storage start 1 -D '/my data'`],
      [
        `aurora status. Then: aurora start -D '/my data'`,
        `aurora status --branch pr/7. Then: aurora start -D '/my data'`,
      ],
      ['aurora psql --branch other'],
      ['aurora branch delete x, or /opt/aurora start'],
    ] as [string, string?][])
      assert.equal(rewritten(text), wanted);
    assert.deepEqual(
      withHintFields({ computes: [{ hint: 'aurora stop', query: 'aurora stop' }] }, rewritten),
      {
        computes: [{ hint: 'aurora stop --branch pr/7', query: 'aurora stop' }],
      },
    );
  });

  it('restart a gateway with the present directory of its branch', () => {
    assert.deepEqual(withDirectory(['--branch', 'a', '-p', '1', '-D/x', '--pgdata=/y'], '/z'), [
      '-p',
      '1',
      '-D',
      '/z',
    ]);
  });

  it('accept a lifetime or a date', () => {
    const now = new Date('2026-02-01T10:00Z');
    assert.deepEqual(parseLifetime('30m', now), new Date('2026-02-01T10:30Z'));
    assert.deepEqual(parseLifetime('2026-03-01 12:00+01', now), new Date('2026-03-01T11:00Z'));
    assert.throws(() => parseLifetime('2026-01-01', now), /has passed/);
    for (const text of ['0m', 'soon', '0/1A2B', ''])
      assert.throws(() => parseLifetime(text, now), /invalid lifetime/);
  });

  it('print a URL for one server on the network', () => {
    const { writer } = endpoints({
      superuser: 'a b',
      socketDir: '/s',
      isOpen: true,
      computes: [{ host: '::1', port: 7 }],
    });
    const { username, host, pathname } = new URL(writer);
    assert.deepEqual([username, host, pathname], ['a%20b', '[::1]:7', '/postgres']);
  });
});
