/** The modules of a user's experiment and policies: where they are, what they refer to, and their source. */
import { readFileSync, realpathSync, statSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { isObject } from '../../src/base/rules.js';
import { unlessAbsentNow } from '../../src/base/absent-files.js';
import type { DaemonSettings } from '../../src/experiment/index.js';
import { badSetting } from './options.js';

const RELATIVE_PATH = /(['"`])(\.\.?\/[^'"`\n\0]+)\1/g;
const PACKAGE_NAME = /\b(?:from|import|require)\s*\(?\s*['"]((?:@[\w.-]+\/)?\w[\w.-]*)(?:\/[^'"]*)?['"]/g;
const REQUIRE_SUFFIXES = ['', '.js', '.json', '/index.js'];

/** Resolves the path of a module that an experiment names, and makes sure that daemons can load it. */
export type ModuleFinder = (module: string) => Promise<string>;

export interface References {
  /** The module itself, and all files that it names by a relative path, directly or through other modules. */
  readonly files: string[];
  /** The packages that they import, each with the directory of the importing module. */
  readonly packages: { readonly name: string; readonly from: string }[];
}

export const isModule = (file: string): boolean => /\.[cm]?[jt]s$/.test(file);

const isFile = (file: string): boolean =>
  unlessAbsentNow(() => statSync(file).isFile(), false, 'ENOTDIR', 'ENAMETOOLONG');

/** Finds what a module refers to by the string literals in its source, without running it. */
export function referencesOf(module: string): References {
  const files = new Set([module]);
  const packages: References['packages'] = [];
  for (const file of files) {
    if (!isModule(file) && file !== module) continue;
    const [source, from] = [readFileSync(file, 'utf8'), path.dirname(realpathSync(file))];
    for (const [, , relative] of source.matchAll(RELATIVE_PATH)) {
      const found = REQUIRE_SUFFIXES.map((suffix) => path.join(from, relative! + suffix)).find(isFile);
      if (found !== undefined) files.add(found);
    }
    for (const [, name] of source.matchAll(PACKAGE_NAME))
      if (!isBuiltin(name!)) packages.push({ name: name!, from });
  }
  return { files: [...files], packages };
}

export class UserModules {
  /** The text of each module, by its path from the experiment's directory. */
  readonly sources: Record<string, string> = {};
  readonly directory: string;

  /** `experiment`: the file of a user's experiment. */
  constructor(readonly experiment?: string) {
    this.directory = experiment === undefined ? process.cwd() : path.dirname(realpathSync(experiment));
    if (experiment !== undefined) this.record(realpathSync(experiment));
  }

  /** Throws LAB_SETTINGS. */
  readonly find: ModuleFinder = async (module) => {
    const file = path.resolve(this.directory, module);
    if (!isFile(file))
      throw badSetting(
        `there is no module "${file}"`,
        "A relative path begins at the directory of the experiment's file.",
      );
    this.record(file);
    return file;
  };

  private record(module: string): void {
    for (const file of referencesOf(module).files)
      if (isModule(file) || file === module)
        this.sources[path.relative(this.directory, file)] ??= readFileSync(file, 'utf8');
  }
}

/** Replaces the path of each module that a daemon's settings name. Throws LAB_SETTINGS. */
export async function withModules(settings: DaemonSettings, find: ModuleFinder): Promise<DaemonSettings> {
  const { policies, switches } = settings;
  const found = (name: string, module: unknown): Promise<string> => {
    if (typeof module !== 'string' && !(module instanceof URL && module.protocol === 'file:'))
      throw badSetting(`"${name}" must be the path of a module, or its file: URL`);
    return find(String(module).startsWith('file:') ? fileURLToPath(module) : String(module));
  };
  return {
    ...settings,
    ...(isObject(policies) &&
      policies['module'] !== null && {
        policies: { ...policies, module: await found('policies.module', policies['module']) },
      }),
    ...(isObject(switches) &&
      (switches['replayPolicy'] ?? null) !== null && {
        switches: { ...switches, replayPolicy: await found('replayPolicy', switches['replayPolicy']) },
      }),
  };
}
