/** A platform that cannot run a cluster is refused with the reason and a way out, before anything is installed or built. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { platformProblem, thisPlatform, type Platform } from '../../src/postgres/platform.js';
import { useDirectory } from '../helpers/fixture.js';

const ROOT = path.resolve(import.meta.dirname, '../..');
const DEBIAN: Platform = {
  os: 'linux',
  arch: 'x64',
  isMusl: false,
  hasGlibc: true,
  hasGlibcxx: true,
};

describe('the platform', function () {
  this.timeout(60_000);
  const temp = useDirectory('for each test');

  const refused: [string, Partial<Platform>, RegExp, RegExp][] = [
    ['macOS', { os: 'darwin', arch: 'arm64' }, /Linux, and this is macOS/, /docker build/],
    ['Windows', { os: 'win32' }, /Linux, and this is Windows/, /docker build/],
    ['Alpine', { isMusl: true, hasGlibc: null }, /musl/, /docker build/],
    ['Debian 11', { hasGlibc: false, hasGlibcxx: false }, /glibc 2\.34/, /docker build/],
    ['RHEL 9', { hasGlibcxx: false }, /GLIBCXX_3\.4\.30/, /docker build/],
    ['32-bit ARM', { arch: 'arm' }, /x64 or arm64/, /64-bit/],
  ];
  for (const [name, other, reason, advice] of refused)
    it(`is refused: ${name}`, () => {
      const problem = platformProblem({ ...DEBIAN, ...other });
      assert.match(problem?.reason ?? '', reason);
      assert.match(problem?.advice ?? '', advice);
    });

  it('is accepted if it is supported, or if nothing is known against it', () => {
    const accepted: Partial<Platform>[] = [{}, { arch: 'arm64' }, { hasGlibc: null, hasGlibcxx: null }];
    for (const other of accepted) assert.equal(platformProblem({ ...DEBIAN, ...other }), null);
  });

  it('is read from the libraries of this process', function () {
    if (process.platform !== 'linux') this.skip();
    const { isMusl, hasGlibc } = thisPlatform();
    assert.deepEqual({ isMusl, hasGlibc }, { isMusl: false, hasGlibc: true });
  });

  it('is refused by "aurora" if its Node.js is too old', () => {
    const pretend = 'data:text/javascript,Object.defineProperty(process.versions,"node",{value:"24.16.0"})';
    const args = ['--import', pretend, path.join(ROOT, 'bin/run.js'), 'initdb'];
    const { status, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' });
    assert.match(
      stderr,
      /^aurora: error: OpenAurora needs Node\.js 26.*, and this is 24\.16\.0\naurora: hint: Install .*\n$/,
    );
    assert.equal(status, 1);
  });

  for (const script of ['quickstart.js', 'test.js', 'prepare.js'])
    it(`is checked by bin/${script} before npm runs`, () => {
      writeFileSync(temp.path('npm'), `#!/bin/sh\n: > ${temp.dir}/ran\nexit 1\n`, { mode: 0o755 });
      const pretend = 'data:text/javascript,Object.defineProperty(process,"platform",{value:"freebsd"})';
      const args = ['--import', pretend, path.join(ROOT, 'bin', script)];
      const { status, stderr } = spawnSync(process.execPath, args, {
        env: { PATH: temp.dir },
        encoding: 'utf8',
      });
      assert.match(stderr, /needs Linux, and this is freebsd\n.*container.*\n {4}docker build /);
      assert.deepEqual([status, existsSync(temp.path('ran'))], [1, false]);
    });
});
