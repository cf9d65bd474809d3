/**
 * node test/arm64/add-packages.js NAME...
 *
 * Unpacks optional packages of package-lock.json that npm has left out, because they are for another processor.
 * It leaves packages that are there alone.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs';
import path from 'node:path';

const ROOT = path.resolve(import.meta.dirname, '../..');
/** During "npm pack" or a global installation, npm hands its options down to this call. */
const PACK = [
  'pack',
  '--json',
  '--dry-run=false',
  '--global=false',
  '--prefer-offline',
  '--pack-destination',
];

function addPackage(name) {
  const place = path.join(ROOT, 'node_modules', name);
  if (existsSync(place)) return;
  const { packages } = JSON.parse(readFileSync(path.join(ROOT, 'package-lock.json'), 'utf8'));
  const locked = packages[`node_modules/${name}`];
  if (!locked) throw new Error(`package-lock.json has no ${name}`);
  const { version, integrity } = locked;
  const scratch = mkdtempSync(path.join(ROOT, 'node_modules/.added-'));
  try {
    const said = execFileSync('npm', [...PACK, scratch, `${name}@${version}`], {
      cwd: ROOT,
      encoding: 'utf8',
    });
    const [packed] = Object.values(JSON.parse(said));
    if (packed.integrity !== integrity)
      throw new Error(`${name} has another checksum than in package-lock.json`);
    execFileSync('tar', ['-xzf', packed.filename, '--no-same-owner'], { cwd: scratch });
    mkdirSync(path.dirname(place), { recursive: true });
    renameSync(path.join(scratch, 'package'), place);
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}

for (const name of process.argv.slice(2)) addPackage(name);
