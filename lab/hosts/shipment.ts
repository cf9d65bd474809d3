/** Collects the files that hosts need: this package, a user's modules, and the packages that either imports. */
import { existsSync, readdirSync, readFileSync, realpathSync, statSync } from 'node:fs';
import path from 'node:path';
import { packageRoot } from '../../src/base/package-root.js';
import { referencesOf } from '../servers/user-modules.js';
import { filesBelow, pack } from './archive.js';

/** Of this package: code that V8 has compiled, which commands rewrite at any time, and source maps but the daemons'. */
const OWN_UNUSED = /\/dist\/(\w+\/[^/]*\.code[^/]*|(?!daemons\/).*\.map)$/;
/** Of any package: types, and what the build of a native addon has left. */
const UNUSED = /\.d\.[cm]?ts$|\/build\/Release\/(obj|.*\.a$)/;
/** Dependencies that only draw on a terminal. They have half of all files. */
const FOR_TERMINALS = ['ink', 'react'];

/** Files keep their paths, so that Node.js resolves every import on a host as it does here. */
export interface Parcel {
  readonly archive: Buffer;
  /** Symbolic links: the real path of each. */
  readonly links: Readonly<Record<string, string>>;
}

type Manifest = { files?: string[] } & {
  [kind in 'dependencies' | 'optionalDependencies' | 'peerDependencies']?: object;
};

const manifestOf = (root: string): Manifest =>
  JSON.parse(readFileSync(path.join(root, 'package.json'), 'utf8')) as Manifest;

/** Returns the first `name` that exists in `directory` or above it. */
function nearest(directory: string, name: string): string | null {
  const file = path.join(directory, name);
  if (existsSync(file)) return file;
  return directory === path.dirname(directory) ? null : nearest(path.dirname(directory), name);
}

export class Shipment {
  readonly root = realpathSync(packageRoot());
  private readonly known = new Set<string>();
  private files: string[] = [];
  private links: Record<string, string> = {};

  async addOwnPackage(): Promise<void> {
    this.known.add(this.root);
    // A clone has much more than an installation.
    const listed = manifestOf(this.root).files!.filter((entry) => !/[!*]/.test(entry));
    for (const entry of ['package.json', ...listed].map((name) => path.join(this.root, name))) {
      const found = statSync(entry, { throwIfNoEntry: false });
      const files = found?.isDirectory() ? await filesBelow(entry) : found ? [entry] : [];
      for (const file of files) if (!OWN_UNUSED.test(file) && !UNUSED.test(file)) this.addFile(file);
    }
    // The build puts packages there that the manifest does not name as dependencies.
    const dist = path.join(this.root, 'dist');
    for (const name of readdirSync(path.join(dist, 'node_modules'))) await this.addPackage(name, dist);
    await this.addDependencies(this.root, FOR_TERMINALS);
  }

  async addModule(module: string): Promise<void> {
    const { files, packages } = referencesOf(module);
    for (const file of files) {
      this.addFile(file);
      // It says whether a .js file is an ES module.
      const manifest = nearest(path.dirname(realpathSync(file)), 'package.json');
      if (manifest !== null) this.addFile(manifest);
    }
    for (const { name, from } of packages) await this.addPackage(name, from);
  }

  /** Packs what was added since the last call; null if that is nothing. */
  async take(): Promise<Parcel | null> {
    const { files, links } = this;
    [this.files, this.links] = [[], {}];
    if (files.length === 0 && Object.keys(links).length === 0) return null;
    return { archive: await pack('/', files), links };
  }

  /** Returns the real path, unless that is known already. */
  private add(given: string): string | null {
    const real = realpathSync(given);
    if (real !== given && !this.known.has(given)) this.links[given] = real;
    const isNew = !this.known.has(real);
    this.known.add(given).add(real);
    return isNew ? real : null;
  }

  private addFile(file: string): void {
    const real = this.add(file);
    if (real !== null) this.files.push(real);
  }

  /** A package that is not installed here is optional, or its import fails on the hosts as it does here. */
  private async addPackage(name: string, from: string): Promise<void> {
    const manifest = nearest(from, path.join('node_modules', name, 'package.json'));
    const root = manifest && this.add(path.dirname(manifest));
    if (!root) return;
    for (const file of await filesBelow(root)) if (!UNUSED.test(file)) this.addFile(file);
    await this.addDependencies(root);
  }

  private async addDependencies(root: string, except: readonly string[] = []): Promise<void> {
    const { dependencies, optionalDependencies, peerDependencies } = manifestOf(root);
    const all = { ...dependencies, ...optionalDependencies, ...peerDependencies };
    for (const name of Object.keys(all))
      if (!name.startsWith('@types/') && !except.includes(name)) await this.addPackage(name, root);
  }
}
