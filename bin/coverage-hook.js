/**
 * bin/coverage.js loads this into each Node.js of a run. It gives daemons and commands the modules that tsc wrote, in
 * place of their bundles. V8 counts no blocks in cached code, and c8 would take what a bundle leaves out as covered.
 */
import { readFileSync } from 'node:fs';
import Module, { createRequire, registerHooks } from 'node:module';
import path from 'node:path';
import { takeCoverage } from 'node:v8';
import { isMainThread } from 'node:worker_threads';

const DIST = new URL('../dist/', import.meta.url).href;
const require = createRequire(DIST);

/** The entry points of bundle.js. */
const BUNDLES = {
  storage: () => require('./src/storage/main.js'),
  compute: () => require('./src/compute/main.js'),
  reader: () => require('./src/cluster/point-in-time/reader-main.js'),
  dev: () => require('./src/cli/run-dev.js'),
  psql: () => require('./src/cli/run-plain-psql.js'),
  aurora: () => ({
    ...require('./src/cli/run-command.js'),
    statusOf: (root) => require('./src/cli/run-psql.js').statusOf(root),
    COMMANDS: Object.defineProperties({}, commandGetters()),
    HELP: Object.defineProperty({}, 'default', getterOf('./src/cli/help.js')),
  }),
};

const getterOf = (file) => ({ enumerable: true, get: () => require(file).default });

function commandGetters() {
  const ids = Object.keys(require('../oclif.manifest.json').commands);
  return Object.fromEntries(ids.map((id) => [id, getterOf(`./commands/${id.replaceAll(':', '/')}.js`)]));
}

/** Node.js writes the counts only at an orderly exit. This way, a process that is killed loses only its last moments. */
const keepCounting = () => setInterval(() => takeCoverage(), isMainThread ? 1000 : 3000).unref();

export function requireWithCode(bundle) {
  if (!require.cache[bundle]) {
    const exports = BUNDLES[path.basename(bundle, '.cjs')]();
    // oclif requires the bundle too.
    require.cache[bundle] = Object.assign(new Module(bundle), { exports, loaded: true });
    keepCounting();
  }
  return require.cache[bundle].exports;
}

export function threadSource(_bundleName, besideUrl) {
  return `import(${JSON.stringify(new URL('main.js', besideUrl).href)})`;
}

const REPLACED = [
  new URL('with-code.js', import.meta.url).href,
  `${DIST}src/storage/volume/thread-source.js`,
];

const isCompiled = (url = '') => url.startsWith(`${DIST}src/`) || url.startsWith(`${DIST}commands/`);

registerHooks({
  // A daemon has thousands of these imports, and Node.js would ask the file system about each.
  resolve(specifier, context, next) {
    if (!/^\..*\.js$/.test(specifier) || !isCompiled(context.parentURL)) return next(specifier, context);
    return { url: new URL(specifier, context.parentURL).href, format: 'module', shortCircuit: true };
  },
  load(url, context, next) {
    const given = (source) => ({ format: 'module', source, shortCircuit: true });
    if (REPLACED.includes(url)) return given(`export * from ${JSON.stringify(import.meta.url)};`);
    if (!isCompiled(url)) return next(url, context);
    // Node.js would write each source map again with each set of counts.
    return given(readFileSync(new URL(url), 'utf8').replace(/^\/\/# sourceMappingURL=.*$/m, ''));
  },
});
if (!isMainThread) keepCounting();
