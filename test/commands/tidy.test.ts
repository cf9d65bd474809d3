/** Rules that keep the sources easy to navigate. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { circles, importsOf, valueImportsOf } from '../helpers/imports.js';

const ROOT = path.resolve(import.meta.dirname, '../..');
/**
 * The map of docs/ARCHITECTURE.md, lowest layer first: a directory imports only from layers below its own.
 */
const FLOORS = [
  ['src/base'],
  ['src/engine'],
  ['src/pgwire', 'src/postgres', 'src/migrations'],
  ['src/net', 'src/terminal'],
  ['src/archive'],
  // psql is beside the daemons, so that none of them can import it.
  ['src/storage', 'src/compute', 'src/gateway', 'src/psql'],
  ['src/cluster'],
  ['src/inspect', 'src/experiment', 'src/api'],
  ['src/library', 'src/serve', 'src/dev'],
  ['src/index.ts'],
  ['src/cli'],
  ['lab'],
  ['bench'],
  ['commands'],
];

/**
 * What commands may use of src/cluster besides its facade, src/cluster/manager. Nothing here may change a
 * cluster: an operation that does belongs in the facade.
 */
const BESIDE_FACADE = new Set([
  // Parsing and printing.
  ...['HOST_PARTS', 'MAIN', 'networkOf', 'localTime', 'aboutMoment', 'warningsOf'],
  ...['clusterDenied', 'Interrupt', 'INIT_SQL_BYTES_MAX', 'otherHostAddress', 'clusterLayout'],
  'rebuildParagraphs',
  // Commands that are clients of PostgreSQL.
  ...['defaultServer', 'findProgram', 'ownSession', 'runSql', 'pointInTimeStarter'],
  // Reading a plain PostgreSQL before an import, and writing one.
  'exportCluster',
  ...['surveyDirectory', 'surveyServer', 'surveyLines', 'importNotice'],
]);
/** The gateway is a daemon that runs in the foreground. It reads the cluster's directory as other daemons do. */
const isGateway = (file: string): boolean => /^(commands|src\/cli)\/gateway\b/.test(file);

/** These directories of src call operations of src/cluster, and leave its records and directories to them. */
const CALLERS = ['serve', 'api', 'dev'];
const INSIDE_CLUSTER = /^src\/cluster\/(records|directory|files)\//;
/** Their imports for which an operation would only add lines. This list may only shrink. */
const REACHING_IN = [
  'src/api/server/serve.ts -> src/cluster/directory/layout.ts',
  'src/api/server/serve.ts -> src/cluster/directory/lock.ts',
  'src/dev/database.ts -> src/cluster/directory/installation.ts',
  'src/dev/database.ts -> src/cluster/directory/layout.ts',
  'src/dev/database.ts -> src/cluster/directory/lock.ts',
  'src/dev/env-file.ts -> src/cluster/directory/place.ts',
  'src/dev/locks.ts -> src/cluster/directory/layout.ts',
  'src/dev/locks.ts -> src/cluster/directory/lock.ts',
  'src/dev/locks.ts -> src/cluster/files/new-directory.ts',
  'src/dev/prepare.ts -> src/cluster/files/new-directory.ts',
  'src/dev/project.ts -> src/cluster/directory/layout.ts',
  'src/dev/project.ts -> src/cluster/files/new-directory.ts',
  'src/dev/temporary.ts -> src/cluster/directory/layout.ts',
  'src/dev/temporary.ts -> src/cluster/directory/lock.ts',
  'src/serve/forming/peers.ts -> src/cluster/records/known-hosts.ts',
  'src/serve/host/gateway.ts -> src/cluster/directory/layout.ts',
];

/** The core, as docs/ARCHITECTURE.md has it. */
const CORE =
  /^src\/(engine\/(quorum|log|wal|page|redo|control|pages)|net|storage|compute\/(primary|run|postgres|replication|shipping|nodes|pagein))\//;
/** The directories of features without which a cluster can commit, read and recover. */
const FEATURE =
  /^src\/(archive|engine\/(lab|pages\/pool|placement|policies|trace)|net\/fabric|storage\/(fetch|node\/placement|volume\/archive)|compute\/(borrowing|failover|follow|logical|point-in-time|replica|sleep|slots|trace|warm))(?=\/)/;

/** Turns each import into one between the two entries of the directory in which the paths of its files part. */
function roomsOf(arrows: readonly (readonly [from: string, to: string])[]): Map<string, Set<string>> {
  const rooms = new Map<string, Set<string>>();
  for (const arrow of arrows) {
    const [from, to] = arrow.map((file) => file.split('/')) as [string[], string[]];
    const depth = 1 + from.findIndex((name, i) => name !== to[i]);
    const room = from.slice(0, depth).join('/');
    rooms.set(room, (rooms.get(room) ?? new Set()).add(to.slice(0, depth).join('/')));
  }
  return rooms;
}

describe('the sources', () => {
  const imports = importsOf(ROOT, ['src', 'commands', 'lab', 'bench']);
  const files = [...imports.keys()];
  const arrows = [...imports].flatMap(([from, all]) => all.map((to) => [from, to] as const));

  it('have no import cycle between files', () => {
    assert.ok(imports.get('src/storage/node/node.ts')!.includes('src/engine/lsn.ts'), 'imports are found');
    assert.deepEqual(circles(imports), []);
  });

  it('have no import cycle between directories', () => assert.deepEqual(circles(roomsOf(arrows)), []));

  it('import only from lower layers', () => {
    const floor = (file: string): number =>
      FLOORS.findIndex((directories) =>
        directories.some((directory) => file === directory || file.startsWith(`${directory}/`)),
      );
    const home = (file: string): string =>
      file
        .split('/')
        .slice(0, file.startsWith('src/') ? 2 : 1)
        .join('/');
    assert.deepEqual(
      files.filter((file) => floor(file) < 0),
      [],
    );
    const upwards = arrows.filter(
      ([from, to]) => floor(to) >= floor(from) && home(from) !== home(to) && floor(from) < FLOORS.length - 1,
    );
    assert.deepEqual(
      upwards.map(([from, to]) => `${from} -> ${to}`),
      [],
    );
  });

  it('import optional features into the core only where core-exceptions.txt says so', () => {
    const found = arrows
      .filter(([from, to]) => CORE.test(from) && !FEATURE.test(from) && FEATURE.test(to))
      .map(([from, to]) => `${from} ${FEATURE.exec(to)![0]}`);
    const listed = readFileSync(path.join(import.meta.dirname, 'core-exceptions.txt'), 'utf8');
    assert.deepEqual([...new Set(found)].sort(), listed.trimEnd().split('\n'));
  });

  it('manage a cluster only through the facade, in commands', () => {
    const used = files
      .filter((file) => /^(commands|src\/cli)\//.test(file) && !isGateway(file))
      .flatMap((file) =>
        valueImportsOf(path.join(ROOT, file))
          .filter(({ from }) => /\/cluster\/(?!manager\/)/.test(from))
          .map(({ name }) => ({ file, name })),
      );
    assert.ok(
      used.some(({ name }) => name === 'pointInTimeStarter'),
      'dynamic imports are found',
    );
    assert.deepEqual(
      used.filter(({ name }) => !BESIDE_FACADE.has(name)),
      [],
    );
  });

  it(`do not reach into a cluster's records and directories, in ${CALLERS.join(', ')}`, () => {
    const found = arrows
      .filter(([from]) => CALLERS.some((name) => from.startsWith(`src/${name}/`)))
      .filter(([, to]) => INSIDE_CLUSTER.test(to))
      .map(([from, to]) => `${from} -> ${to}`);
    assert.deepEqual(found.sort(), REACHING_IN);
  });

  it('say on their first line what they are', () => {
    const silent = files.filter((file) => !readFileSync(path.join(ROOT, file), 'utf8').startsWith('/**'));
    assert.deepEqual(
      silent.filter((file) => !file.startsWith('commands/')),
      [],
    );
  });

  it('mention only existing files in their comments', () => {
    const all = ['src', 'commands', 'lab', 'bench', 'test', 'docs', 'bin'].flatMap((directory) =>
      readdirSync(path.join(ROOT, directory), { recursive: true, encoding: 'utf8' }).map(
        (name) => `${directory}/${name}`,
      ),
    );
    const exists = (name: string): boolean => all.some((file) => file === name || file.endsWith(`/${name}`));
    const missing = files.flatMap((file) =>
      [...readFileSync(path.join(ROOT, file), 'utf8').matchAll(/^\s*(?:\/?\*|\/\/).*$/gm)]
        .flatMap(([comment]) => [...comment.matchAll(/(?<![\w./$-])(?:[\w-]+\/)*[\w-]+\.(?:tsx?|md)\b/g)])
        .map(([name]) => name)
        .filter((name) => !exists(name))
        .map((name) => `${file}: ${name}`),
    );
    assert.deepEqual(missing, []);
  });

  it('are checked by a search that reports a whole cycle', () => {
    const made = new Map([
      ['a', ['b']],
      ['b', ['c', 'd']],
      ['c', []],
      ['d', ['b']],
    ]);
    assert.deepEqual(circles(made), ['b -> d -> b']);
    const crosswise = roomsOf([
      ['a/x/1.ts', 'b/y/1.ts'],
      ['b/z/1.ts', 'a/w/1.ts'],
    ]);
    assert.deepEqual(circles(crosswise), ['a -> b -> a']);
  });
});
