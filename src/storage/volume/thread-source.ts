/** The programs of a storage node's threads. */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import { packageRoot } from '../../base/package-root.js';

/**
 * Returns a thread's program: the bundle of that name (bin/bundle.js), or a loader for the main.ts beside the module
 * `besideUrl` if the daemons run from source. Call it at startup: an upgrade replaces the files under a running node.
 */
export function threadSource(bundleName: string, besideUrl: string): string {
  const quoted = (text: string): string => JSON.stringify(text);
  if (besideUrl.endsWith('.ts') && process.env['AURORA_COMPILED_DAEMONS'] !== '1') {
    // The CommonJS form of tsx's interface does not find its own hooks.
    const loader = pathToFileURL(createRequire(besideUrl).resolve('tsx/esm/api')).href.replace(/cjs$/, 'mjs');
    return `import(${quoted(loader)}).then(({ tsImport }) => tsImport('./main.ts', ${quoted(besideUrl)}))`;
  }
  const bundle = path.join(packageRoot(), 'dist', 'daemons', `${bundleName}.cjs`);
  const name = quoted(bundle);
  return `((require, __filename) => {${readFileSync(bundle, 'utf8')}\n})(require('node:module').createRequire(${name}), ${name})`;
}
