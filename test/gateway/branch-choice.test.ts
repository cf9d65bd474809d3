/** The decisions of a gateway that serves all branches. */
import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import {
  chooseBranch,
  isOwnServer,
  namingsInHost,
  namingsInStartup,
  serverLeg,
  type KnownBranch,
  type Naming,
} from '../../src/gateway/branch-choice.js';

function startup(...fields: string[]): Buffer {
  const packet = Buffer.from(`\0\0\0\0\0\x03\0\0${fields.map((field) => `${field}\0`).join('')}\0`);
  packet.writeUInt32BE(packet.length);
  return packet;
}

const label = (text: string): Naming => ({ by: 'label', text });
const name = (text: string): Naming => ({ by: 'name', text });

const BRANCHES = ['main', 'dev', 'Fix', 'qa', 'QA', 'größe/x#1', 'ep-1'].map((one, i): KnownBranch => ({
  name: one,
  label: i === 0 ? 'ep-main' : `ep-${i}`,
  volumeId: `v${i}`,
  isMain: i === 0,
  isKept: false,
}));

function choice(...namings: Naming[]): string {
  const chosen = chooseBranch(BRANCHES, namings);
  return 'sqlstate' in chosen ? `${chosen.sqlstate} ${chosen.message}` : chosen.name;
}

describe('the branch of a client', () => {
  it('is named by a host name below the domain, and by no other', () => {
    assert.deepEqual(namingsInHost('Dev.DB.example.org.', 'db.example.org'), [label('Dev')]);
    assert.deepEqual(namingsInHost('v1.2.db.example.org', 'db.example.org'), [label('v1.2')]);
    for (const host of [null, 'db.example.org', 'devdb.example.org', 'dev.example.org'])
      assert.deepEqual(namingsInHost(host, 'db.example.org'), []);
    assert.deepEqual(namingsInHost('dev.db.example.org', null), []);
  });

  it('is named by options, which the server does not get', () => {
    const options = 'endpoint=ep-1 -c a=b\\ branch=no\tbranch=größe/x#1';
    assert.deepEqual(
      namingsInStartup(startup('user', 'branch=no', 'options', options, 'options', 'project=p')),
      {
        namings: [label('ep-1'), name('größe/x#1'), label('p')],
        packet: startup('user', 'branch=no', 'options', ' -c a=b\\ branch=no\t', 'options', ''),
      },
    );
  });

  it('is named by a label at the end of the user name, and by nothing else there', () => {
    const own = 'ep-0a1b2c3d-4e5f';
    for (const role of ['app', 'ann.lee', `app.${own}`, 'größe', 'r'.repeat(63)])
      for (const text of [own, 'ep-main', own.toUpperCase()])
        assert.deepEqual(namingsInStartup(startup('user', `${role}.${text}`, 'database', `d.${own}`)), {
          namings: [label(text)],
          packet: startup('user', role, 'database', `d.${own}`),
          renamedRole: Buffer.from(role),
        });
    for (const user of ['app.dev', 'app.ep-1', own, `.${own}`, `app.${own}.x`]) {
      const packet = startup('user', user);
      assert.deepEqual(namingsInStartup(packet), { namings: [], packet });
    }
  });

  it('is not read from a malformed packet, and other bytes stay as they are', async () => {
    assert.equal(namingsInStartup(startup('options')), null);
    assert.equal(namingsInStartup(startup('user', 'me').subarray(0, -1)), null);
    const bytes = fc.array(fc.constantFrom('\0', '\0', 'options', ' ', '\\', '\xff', 'é', '=', 'x'));
    await fc.assert(
      fc.property(bytes, (parts) => {
        const packet = startup(parts.join(''));
        const read = namingsInStartup(packet);
        if (read) assert.deepEqual(read, { namings: [], packet });
      }),
      { seed: 1, numRuns: 500 },
    );
  });

  it('is found by its label or its name', () => {
    assert.equal(choice(label('ep-5')), 'größe/x#1');
    assert.equal(choice(name('größe/x#1'), label('EP-5')), 'größe/x#1');
    assert.equal(choice(label('ep-1-pooler')), 'dev');
    assert.equal(choice(label('fix')), 'Fix');
    assert.equal(choice(label('fix-pooler')), 'Fix');
    assert.equal(choice(label('main-pooler')), 'main');
    const pooler = { ...BRANCHES[1]!, name: 'dev-pooler', label: 'ep-9' };
    assert.equal(chooseBranch([...BRANCHES, pooler], [label('dev-pooler')]), pooler);
    assert.equal(choice(name('QA')), 'QA');
    assert.equal(choice(label('ep-1')), 'dev', 'a name cannot take over the label of another branch');
    assert.equal(choice(label('main')), 'main');
  });

  it('is main by its name and label, whatever other branches are called', () => {
    const older = ['Main', 'ep-main'].map((one, i) => ({ ...BRANCHES[1]!, name: one, label: `ep-old-${i}` }));
    const all = [...older, ...BRANCHES];
    for (const text of ['main', 'ep-main']) assert.equal(chooseBranch(all, [label(text)]), BRANCHES[0]);
    for (const one of older)
      for (const naming of [name(one.name), label(one.label)]) assert.equal(chooseBranch(all, [naming]), one);
    assert.ok('sqlstate' in chooseBranch(all, namingsInHost('Main.db', 'db')));
  });

  it('is never a default, or one of several', () => {
    assert.equal(choice(), '28000 no branch is named');
    assert.equal(choice(name('')), '08004 there is no branch ""');
    assert.equal(choice(name('fix')), '08004 there is no branch "fix"');
    assert.equal(choice(label('gone\x1b'), name('main')), '08004 there is no branch "gone\\x1B"');
    assert.match(choice(label('qa')), /^08004 several branches/);
    assert.equal(choice(label('dev'), name('main')), '08004 two branches are named: "dev" and "main"');
  });

  it('is not reached at a port that it had before it was put aside', () => {
    const isOwn = (isKept: boolean, isAsleep: boolean, port: number): boolean =>
      isOwnServer({ isKept }, isAsleep ? { isAtActivator: true } : {}, { port }, () => [7000]);
    assert.deepEqual(
      [isOwn(true, true, 5432), isOwn(true, true, 7000), isOwn(true, false, 5432), isOwn(false, true, 5432)],
      [false, true, true, true],
    );
  });

  it('is not reached over a network without TLS and a known certificate, if the client uses TLS', () => {
    const legs = (isOnThisHost: boolean): string[] =>
      (['same', 'other', 'none'] as const).map((certificate) => {
        const leg = serverLeg(certificate, isOnThisHost);
        return typeof leg === 'string' ? leg : 'refused';
      });
    assert.deepEqual(legs(true), ['tls', 'plain', 'plain']);
    assert.deepEqual(legs(false), ['tls', 'refused', 'refused']);
  });
});
