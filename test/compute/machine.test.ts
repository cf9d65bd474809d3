/** A machine that lacks PostgreSQL 18 or a C compiler is given one command that installs them, before anything else. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { environmentIn, installCommand, parseRelease, type System } from '../../src/postgres/machine.js';
import { DEFAULT_MAJOR } from '../../src/engine/majors.js';

const BOTH = { postgres: true, compiler: true };
const DEBIAN = 'ID=debian\nVERSION_CODENAME=bookworm\n';

function system(release: string, other: Partial<System> = {}): System {
  return { release: parseRelease(release), arch: 'x64', sudo: 'sudo ', hasBrew: false, lacks: [], ...other };
}

describe('a fresh machine', function () {
  this.timeout(60_000);

  const cases: [string, System, RegExp][] = [
    [
      'Debian',
      system(DEBIAN),
      /^sudo apt-get update .* gcc libc6-dev .*\.sh -y bookworm && sudo apt-get install -y postgresql-18$/,
    ],
    ['Debian as root', system(DEBIAN, { sudo: '' }), /^(?!.*sudo)apt-get update .*postgresql-18$/],
    ['Debian without sudo', system(DEBIAN, { sudo: null }), /^su -c '[^']* gcc libc6-dev' && .*micromamba/],
    [
      'Mint',
      system('ID=linuxmint\nID_LIKE="ubuntu debian"\nVERSION_CODENAME=xia\nUBUNTU_CODENAME=noble'),
      /\.sh -y noble /,
    ],
    [
      'Rocky',
      system('ID="rocky"\nID_LIKE="rhel centos fedora"\nPLATFORM_ID="platform:el9"', { arch: 'arm64' }),
      /gcc .*\/EL-9-aarch64\/.* postgresql18-server/,
    ],
    ['Fedora', system('ID=fedora\nVERSION_ID=43'), /\/F-43-x86_64\/.* postgresql18-server/],
    [
      'Amazon Linux',
      system('ID="amzn"\nID_LIKE="fedora"\nPLATFORM_ID="platform:al2023"'),
      /^sudo dnf install -y gcc && .*micromamba/,
    ],
    [
      'Arch with Homebrew',
      system('ID=arch', { hasBrew: true }),
      /^sudo pacman .* gcc && brew install postgresql@18$/,
    ],
    [
      'a minimal SUSE',
      system('ID=opensuse-leap\nID_LIKE="suse opensuse"', { lacks: ['curl', 'bzip2'] }),
      /^sudo zypper install -y gcc curl bzip2 && .*micromamba/,
    ],
    ['an unknown system', system(''), /micromamba\/linux-64\//],
  ];
  for (const [name, given, expected] of cases)
    it(`gets a command for ${name} that the shell can parse`, () => {
      const command = installCommand(BOTH, given)!;
      assert.match(command, expected);
      assert.equal(spawnSync('sh', ['-n', '-c', command]).status, 0);
    });

  it('gets a command for only what it lacks', () => {
    assert.equal(
      installCommand({ compiler: true }, system(DEBIAN)),
      'sudo apt-get update && sudo apt-get install -y gcc libc6-dev',
    );
    assert.doesNotMatch(installCommand({ postgres: true }, system(DEBIAN))!, /gcc/);
    assert.equal(installCommand({ compiler: true }, system('')), null);
  });

  it("is searched for the engine's major version", () => {
    assert.equal(environmentIn('/cache'), `/cache/postgres-${DEFAULT_MAJOR.postgresMajor}/bin`);
  });
});
