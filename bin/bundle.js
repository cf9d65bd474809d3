#!/usr/bin/env node
/**
 * Part of npm run build: all commands and the packages that they use as one file, dist/cli/aurora.cjs, and
 * each daemon likewise, in dist/daemons/. Most of a start was finding, reading and compiling some hundred
 * small files, whatever it was then for. Bundles are made of the sources, not of what tsc writes to dist/.
 *
 * - Each module of a command stays a function that runs when it
 *   is first imported, so a command still runs only what it uses.
 * - They are CommonJS, because bin/with-code.js keeps V8's compiled code of a script.
 * - They are strict, as ES modules are, and as all but a few of the packages are by themselves.
 * - COMMANDS is what oclif's "explicit" strategy wants
 *   (package.json), with a getter for each file in commands/.
 * - HELP is oclif's "helpClass". It has a getter too, because
 *   oclif must not be loaded before runCommand() has prepared for it.
 */
import { cpSync, existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { build } from 'esbuild';

const ROOT = path.dirname(import.meta.dirname);
const OUT = path.join(ROOT, 'dist', 'cli');
const DAEMONS = path.join(ROOT, 'dist', 'daemons');

/** Loaded from node_modules, when they are used at all. */
const EXTERNAL = [
  // large, and only for making certificates
  '@peculiar/x509',
  'reflect-metadata',
  // named in branches of oclif and pg that are not taken here
  'pg-native',
  'pnpapi',
  'semver',
  'typescript',
];

/**
 * ink must be imported as ES modules (it awaits while it loads), and V8 forgets
 * how to import in code that was kept. So live views come from dist/src, by way
 * of a file of their own; what they import there has no state.
 */
const liveViews = {
  name: 'live views',
  setup({ onResolve }) {
    onResolve({ filter: /\/src\/terminal\/live\.js$/ }, () => ({ path: './live.cjs', external: true }));
  },
};
/** The packages of the HTTP server have a file of their own: only "aurora api" and a gateway's SQL port need them. */
const framework = {
  name: 'framework',
  setup({ onResolve }) {
    onResolve({ filter: /\/framework\.js$/ }, () => ({ path: './framework.cjs', external: true }));
  },
};
/** The library names its implementation by a constant, which hides it from the compiler of its types. */
const implementation = {
  name: 'implementation',
  setup({ onLoad }) {
    onLoad({ filter: /\/src\/library\/clusters\.ts$/ }, ({ path: file }) => ({
      contents: readFileSync(file, 'utf8').replace('import(IMPLEMENTATION)', "import('./implementation.js')"),
      loader: 'ts',
    }));
  },
};
/** The manifest's commands are in order already. To sort them again, oclif would make Node.js set up a collation. */
const unsorted = {
  name: 'unsorted',
  setup({ onLoad }) {
    onLoad({ filter: /\/@oclif\/core\/lib\/config\/plugin\.js$/ }, ({ path: file }) => ({
      contents: readFileSync(file, 'utf8').replace('.sort((a, b) => a.id.localeCompare(b.id))', ''),
    }));
  },
};
const LIVE = `exports.showLive = async (...given) => (await import('../src/terminal/live.js')).showLive(...given);\n`;

const commands = readdirSync(path.join(ROOT, 'commands'), { recursive: true })
  .filter((name) => name.endsWith('.ts'))
  .sort()
  .map((name) => {
    const id = name.slice(0, -'.ts'.length).replaceAll(path.sep, ':');
    return `get ${JSON.stringify(id)}() { return require(${JSON.stringify(`./commands/${name}`)}).default; },`;
  });

/** Options of all bundles. */
const COMMON = {
  bundle: true,
  format: 'cjs',
  platform: 'node',
  target: 'node26',
  external: EXTERNAL,
  // Names stay as they are, for stack traces.
  minifyWhitespace: true,
  // ASCII, so that a byte is a character: bin/with-code.js reads
  // it as latin1, which costs V8 half the memory and no decoding.
  charset: 'ascii',
  sourcemap: true,
  sourcesContent: false,
  supported: { 'dynamic-import': false },
  banner: { js: '"use strict";const importMetaUrl = require("node:url").pathToFileURL(__filename).href;' },
  define: { 'import.meta.url': 'importMetaUrl' },
  metafile: true,
  logLevel: 'warning',
};

const commandsMade = await build({
  ...COMMON,
  stdin: {
    contents: [
      "export { commandNotFound, runCommand } from './src/cli/run-command.ts';",
      "export const statusOf = (root) => require('./src/cli/run-psql.ts').statusOf(root);",
      `export const COMMANDS = {\n${commands.join('\n')}\n};`,
      "export const HELP = { get default() { return require('./src/cli/help.ts').default; } };",
    ].join('\n'),
    resolveDir: ROOT,
    sourcefile: 'main.js',
  },
  outfile: path.join(OUT, 'aurora.cjs'),
  plugins: [liveViews, framework, unsorted],
});
// For commands that would spend most of their time on reading the bundle of all commands.
await build({
  ...COMMON,
  entryPoints: { dev: 'src/cli/run-dev.ts', psql: 'src/cli/run-plain-psql.ts' },
  absWorkingDir: ROOT,
  outdir: OUT,
  outExtension: { '.js': '.cjs' },
  sourcemap: false,
});
const frameworkMade = await build({
  ...COMMON,
  entryPoints: [path.join(ROOT, 'src/net/framework.ts')],
  outfile: path.join(OUT, 'framework.cjs'),
  external: [],
  sourcemap: false,
});
const daemonsMade = await build({
  ...COMMON,
  entryPoints: [
    ['storage', 'storage/main.ts'],
    ['compute', 'compute/main.ts'],
    ['reader', 'cluster/point-in-time/reader-main.ts'],
    ['log-thread', 'storage/volume/log/thread/main.ts'],
    ['read-thread', 'storage/volume/pages/prefetch/main.ts'],
  ].map(([out, file]) => ({ in: path.join(ROOT, 'src', file), out })),
  outdir: DAEMONS,
  outExtension: { '.js': '.cjs' },
});
// For loaders that cannot require an ES module, such as jest's.
const libraryMade = await build({
  ...COMMON,
  entryPoints: [path.join(ROOT, 'src/index.ts')],
  outfile: path.join(OUT, 'library.cjs'),
  sourcemap: false,
  plugins: [implementation],
});
writeFileSync(path.join(OUT, 'live.cjs'), LIVE);
// Removes the code that V8 compiled of earlier bundles.
for (const directory of [OUT, DAEMONS])
  for (const name of readdirSync(directory)) if (name.includes('.code')) rmSync(path.join(directory, name));

// As a dependency, better-sqlite3 would make "npm ci" run node-gyp in every project that depends on us, because a lock
// file does not record that its binding.gyp is to be ignored. So the package has the parts that it loads.
const SQLITE = 'node_modules/better-sqlite3';
rmSync(path.join(ROOT, 'dist', SQLITE), { recursive: true, force: true });
for (const part of [
  'package.json',
  'LICENSE',
  'lib',
  'prebuilds/linux-x64.node',
  'prebuilds/linux-arm64.node',
])
  cpSync(path.join(ROOT, SQLITE, part), path.join(ROOT, 'dist', SQLITE, part), { recursive: true });

const MIT_GRANT = 'Permission is hereby granted';

/** Returns the section of a README that has the whole MIT licence, or nothing. */
function licenceSection(readme) {
  const section = readme.split(/^#+ +licen[cs]e *$/im)[1]?.split(/^#+ /m)[0] ?? '';
  return section.includes(MIT_GRANT) ? section.trim() : '';
}

/** This package has only a link to the MIT licence. Its terms are the same in every package, such as ws. */
function linkedLicence(name, author) {
  if (name !== 'abstract-logging') return '';
  const mit = readFileSync(path.join(ROOT, 'node_modules/ws/LICENSE'), 'utf8');
  return `Copyright (c) ${author}\n\n${mit.slice(mit.indexOf(MIT_GRANT)).trim()}`;
}

/** The licences of the packages whose code is now in these bundles. */
function licences(...made) {
  const packages = new Set();
  for (const input of made.flatMap(({ metafile }) => Object.keys(metafile.inputs))) {
    const [directory] = /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(input) ?? [];
    if (directory !== undefined) packages.add(directory);
  }
  return [...packages].sort().map((directory) => {
    const { name, version, license, author } = JSON.parse(
      readFileSync(path.join(ROOT, directory, 'package.json'), 'utf8'),
    );
    const inside = (dir) =>
      existsSync(path.join(ROOT, directory, dir))
        ? readdirSync(path.join(ROOT, directory, dir)).map((entry) => path.join(dir, entry))
        : [];
    // Apache's licence wants a package's notice to go with it, and the licences of what is in it.
    const files = [
      ...inside('.').filter((file) => /^(licen[cs]e|notice)\b/i.test(file)),
      ...inside('licenses'),
    ];
    const read = (file) => readFileSync(path.join(ROOT, directory, file), 'utf8').trim();
    const inReadme = () =>
      inside('.')
        .filter((file) => /^readme\b/i.test(file))
        .map(read)
        .map(licenceSection);
    const text =
      (files.length > 0 ? files.map(read) : inReadme()).join('\n\n') || linkedLicence(name, author);
    if (!text) throw new Error(`${name} ${version} is bundled, but the text of its licence was not found`);
    return `== ${name} ${version}, ${license}\n\n${text}\n`;
  });
}
writeFileSync(path.join(OUT, 'LICENSES.txt'), licences(commandsMade, frameworkMade, libraryMade).join('\n'));
writeFileSync(path.join(DAEMONS, 'LICENSES.txt'), licences(daemonsMade).join('\n'));
