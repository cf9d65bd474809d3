/** Loads policies from users' own modules. */
import { createRequire } from 'node:module';
import path from 'node:path';
import { DbError, errorMessage, hasErrno } from '../../base/errors.js';
import { packageRoot } from '../../base/package-root.js';

/**
 * Returns the exports of a user's module. It uses require(), which in Node.js loads ES modules too, and which
 * works in a bundle. Throws the error that `bad` returns, or INSTALL_LIBRARY.
 */
export function loadModule(file: string, bad: (why: string, cause: unknown) => DbError): unknown {
  try {
    return createRequire(import.meta.url)(path.resolve(file));
  } catch (cause) {
    if (/^Cannot find (package|module) 'openaurora(\/policies)?'/.test(errorMessage(cause)))
      throw noLibrary(file, cause);
    if (hasErrno(cause, 'ERR_REQUIRE_ASYNC_MODULE'))
      throw bad(
        'it, or a module that it imports, has an "await" outside of functions: move that into one',
        cause,
      );
    throw bad(errorMessage(cause).split('\n')[0]!, cause);
  }
}

/** Node.js looks for packages only in and above a module's directory, never in a global installation. */
function noLibrary(file: string, cause: unknown): DbError {
  const [beside, ours] = [path.dirname(path.resolve(file)), packageRoot()].map(
    (dir) => `'${dir.replaceAll("'", "'\\''")}'`,
  );
  return new DbError('INSTALL_LIBRARY', `${file} imports "openaurora", which is not installed beside it`, {
    hint: `Link this installation there: npm install --prefix ${beside} --no-save --no-bin-links --ignore-scripts ${ours}`,
    cause,
  });
}

/**
 * The function that the module `file` exports as `policy`, or else as its default: an experiment and its
 * policy may be in one file. Throws USAGE_POLICY.
 */
export function loadPolicy(file: string): (...given: never[]) => unknown {
  const bad = (why: string, cause?: unknown): DbError =>
    new DbError('USAGE_POLICY', `cannot use the policy ${file}: ${why}`, {
      hint: 'A policy is a JavaScript module with "export function policy". docs/use/LIBRARY.md has examples.',
      cause,
    });
  const loaded = loadModule(file, bad);
  const exported = (name: string): unknown =>
    typeof loaded === 'object' && loaded !== null ? (loaded as Record<string, unknown>)[name] : undefined;
  const policy = exported('policy') ?? exported('default') ?? loaded;
  if (typeof policy !== 'function') throw bad('it exports no function named "policy"');
  return policy as (...given: never[]) => unknown;
}
