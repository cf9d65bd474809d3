/** Copies a built-in experiment, with the parts of the laboratory that it imports, as modules that Node.js runs as they are. */
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { packageRoot } from '../../src/base/package-root.js';

const IMPORT = /(?<= from ')\.[^']+(?=';$)/gm;
const copyName = (source: string): string => `${path.parse(source).name}.mts`;

/** Returns the path of the experiment's copy. Imports of src/ lead to its re-exports, src/experiment/parts.ts. */
export function copyExperiment(name: string, directory: string): string {
  const lab = path.join(packageRoot(), 'lab');
  const sources = new Set([path.join(lab, 'experiments', `${name}.ts`)]);
  for (const source of sources) {
    const text = readFileSync(source, 'utf8').replaceAll(IMPORT, (relative) => {
      const imported = path.resolve(path.dirname(source), relative.replace(/js$/, 'ts'));
      if (!imported.startsWith(lab + path.sep)) return 'openaurora/lab';
      sources.add(imported);
      return `./${copyName(imported)}`;
    });
    writeFileSync(path.join(directory, copyName(source)), text);
  }
  return path.join(directory, copyName(name));
}
