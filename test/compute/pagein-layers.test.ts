/** Checks the layers of the C code (library/layers.h) against its includes and the symbols of its object files. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { circles } from '../helpers/imports.js';
import { withDir } from '../helpers/fixture.js';

const LIBRARY = fileURLToPath(new URL('../../src/preload', import.meta.url));
const POOL_READER = '../engine/pages/pool/reader';
/** From the top; "." has layers.h. */
const LAYERS = [
  'activator',
  'calls',
  'clients',
  'sleep',
  'buffers',
  'wal',
  'files',
  'cache',
  'pool',
  'agent',
  'base',
  '.',
  POOL_READER,
];

interface Symbols {
  readonly used: string[];
  readonly defined: string[];
  readonly exported: string[];
}

/** A C file and its header count as one: "files/maps". */
const unitOf = (file: string): string => file.replace(/\.[ch]$/, '');
const layerOf = (unit: string): number => LAYERS.indexOf(path.dirname(unit));
const isActivator = (unit: string): boolean => path.dirname(unit) === 'activator';

function includesOf(file: string): string[] {
  const text = readFileSync(path.join(LIBRARY, file), 'utf8');
  return [...text.matchAll(/^#include "(.+)"/gm)].map((match) => path.join(path.dirname(file), match[1]!));
}

/** Compiles the file, because only the linker sees that a plain close() is the library's own. */
function symbolsOf(file: string, scratch: string): Symbols {
  const object = path.join(scratch, 'unit.o');
  execFileSync('cc', ['-c', '-fPIC', '-o', object, path.join(LIBRARY, file)]);
  const table = execFileSync('readelf', ['--syms', '--wide', object], { encoding: 'utf8' });
  const symbols: Symbols = { used: [], defined: [], exported: [] };
  for (const [, visibility, section, name] of table.matchAll(/ GLOBAL +(\w+) +(\w+) +(\S+)$/gm)) {
    (section === 'UND' ? symbols.used : symbols.defined).push(name!);
    if (section !== 'UND' && visibility === 'DEFAULT') symbols.exported.push(name!);
  }
  return symbols;
}

describe('the C files of the page-in library', () => {
  const symbols = new Map<string, Symbols>();
  /** For each unit, the others that it includes or calls. */
  const arrows = new Map<string, Set<string>>();

  before(async function () {
    if (process.platform !== 'linux') this.skip();
    this.timeout(60_000);
    const files = readdirSync(LIBRARY, { recursive: true, encoding: 'utf8' }).filter((name) =>
      /\.[ch]$/.test(name),
    );
    await withDir((scratch) => {
      for (const file of files) if (file.endsWith('.c')) symbols.set(unitOf(file), symbolsOf(file, scratch));
    });
    const homes = new Map(
      [...symbols].flatMap(([unit, { defined }]) => defined.map((name) => [name, unit] as const)),
    );
    for (const file of files) {
      const unit = unitOf(file);
      const called = symbols.get(unit)?.used.flatMap((name) => homes.get(name) ?? []) ?? [];
      // The activator is not linked with calls/, so its close() is the C library's.
      const linked = called.filter((other) => !isActivator(unit) || path.dirname(other) !== 'calls');
      const all = [...(arrows.get(unit) ?? []), ...includesOf(file).map(unitOf), ...linked];
      arrows.set(unit, new Set(all.filter((other) => other !== unit)));
    }
  });

  it('have their calls seen by this test, also those that no include shows', () => {
    assert.ok(arrows.get('calls/streams')?.has('calls/io'));
  });

  it('each belong to a layer', () => {
    assert.deepEqual(
      [...arrows.keys()].filter((unit) => layerOf(unit) < 0),
      [],
    );
  });

  it('include and call nothing in a higher layer', () => {
    const upwards = [...arrows].flatMap(([unit, others]) =>
      [...others].filter((other) => layerOf(other) < layerOf(unit)).map((other) => `${unit} -> ${other}`),
    );
    assert.deepEqual(upwards, []);
  });

  it('have no circular dependencies', () => {
    assert.deepEqual(circles(arrows), []);
  });

  it('share only constants and the passing of sockets with the activator', () => {
    const used = [...arrows].flatMap(([unit, others]) => (isActivator(unit) ? [...others] : []));
    assert.deepEqual([...new Set(used.filter((unit) => !isActivator(unit)))].sort(), [
      'base/layouts',
      'sleep/passing',
    ]);
    assert.deepEqual([...arrows.get('sleep/passing')!], []);
  });

  it('export symbols from the top layer only', () => {
    const below = [...symbols].filter(([unit]) => layerOf(unit) > LAYERS.indexOf('calls'));
    assert.deepEqual(
      below.flatMap(([, { exported }]) => exported),
      [],
    );
  });
});
