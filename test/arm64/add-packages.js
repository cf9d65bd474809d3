/**
 * node test/arm64/add-packages.js NAME...
 *
 * Unpacks optional packages of package-lock.json that npm has left out, because they are for another processor or a
 * later Node.js. It works on the project in the current directory, and leaves packages that are there alone.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs';
import path from 'node:path';

const { packages } = JSON.parse(readFileSync('package-lock.json', 'utf8'));
for (const given of process.argv.slice(2)) {
  const place = `node_modules/${given}`;
  if (!packages[place]) throw new Error(`package-lock.json has no ${given}`);
  if (existsSync(place)) continue;
  const { name = given, version, integrity } = packages[place];
  const scratch = mkdtempSync('node_modules/.added-');
  try {
    const args = ['pack', '--json', '--pack-destination', scratch, `${name}@${version}`];
    const [packed] = Object.values(JSON.parse(execFileSync('npm', args, { encoding: 'utf8' })));
    if (packed.integrity !== integrity)
      throw new Error(`${name} has another checksum than in package-lock.json`);
    execFileSync('tar', ['-xzf', packed.filename, '--no-same-owner'], { cwd: scratch });
    mkdirSync(path.dirname(place), { recursive: true });
    renameSync(path.join(scratch, 'package'), place);
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}
