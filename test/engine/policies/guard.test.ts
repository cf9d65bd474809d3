/** A user's policy is checked, named when it fails, and replaced by the default. */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import { PolicyGuard } from '../../../src/engine/policies/guard.js';
import {
  defaultCache,
  defaultImages,
  defaultReadAhead,
  defaultRouting,
} from '../../../src/engine/policies/index.js';
import { loadPolicies } from '../../../src/engine/policies/load.js';
import { POLICY_SETTINGS, policySettings } from '../../../src/engine/policies/settings.js';
import { useDirectory } from '../../helpers/fixture.js';

const KINDS = ['readAhead', 'cache', 'routing', 'images'] as const;
const REQUEST = { file: 'base/5/16384', first: 100, count: 1, timeMs: 0, fetchBlocks: 32 };
const PAGE = { spcOid: 1663, dbOid: 5, relNumber: 16384, fork: 0, blkno: 0 };
const FILES = [{ file: 'base/5/16384', first: 0, count: 500 }];
const NODES = ['1', '2'].map((id) => ({
  id,
  inFlight: 0,
  latencyMs: 1,
  latencyAgeMs: 0,
  usualMs: 1,
  load: 0,
}));

function guarded(policies: unknown, memoryBytes = Infinity): { guard: PolicyGuard; told: string[] } {
  const told: string[] = [];
  const onError = ({ message }: Error): number => told.push(message);
  return { guard: new PolicyGuard(policies, KINDS, { source: '/p.mjs', memoryBytes, onError }), told };
}

/** For each method with an answer: a call whose right answer by the default is known. */
const CALLS = {
  'readAhead.onHint': [
    (guard: PolicyGuard): unknown => guard.policy('readAhead', defaultReadAhead()).onHint!(REQUEST),
    [{ first: 100, count: 1 }],
  ],
  'cache.keeps': [
    (guard: PolicyGuard): unknown =>
      guard.policy('cache', defaultCache()).keeps({ ...REQUEST, isScan: true, isFull: true, limitBlocks: 9 }),
    false,
  ],
  'cache.evict': [
    (guard: PolicyGuard): unknown =>
      guard.policy('cache', defaultCache()).evict({ blocks: 1, files: FILES })[0],
    { ...FILES[0], onlyCold: true },
  ],
  'routing.choose': [
    (guard: PolicyGuard): unknown =>
      guard
        .policy('routing', defaultRouting({ random: () => 0 }))
        .choose(NODES, { blocks: null, group: null, isShort: true }),
    '1',
  ],
  'images.onRead': [
    (guard: PolicyGuard): unknown => guard.policy('images', defaultImages()).onRead!({ ...PAGE, deltas: 32 }),
    'idle',
  ],
} as const;

const MISBEHAVIOURS: readonly (readonly [() => unknown, RegExp])[] = [
  [(): never => assert.fail('oops'), /threw: oops, at /],
  [(): undefined => undefined, /answered undefined; it must answer /],
  [(): string => '3', /answered '3'; it must/],
  [(): unknown => [{ file: '../../x', first: 0, count: 1 }], /it must answer/],
  [(): unknown => [{ file: 'base/5/1\nsettle', first: 0, count: 1 }], /it must answer/],
  [(): unknown => [{ file: 'base/5/1', first: NaN, count: 1 }], /it must answer/],
  [(): unknown => [null], /it must answer/],
  [(): unknown => Promise.reject(new Error('late')), /returned a promise/],
];

describe('the guard of policies', () => {
  const temp = useDirectory('for each test');

  for (const [name, [call, right]] of Object.entries(CALLS))
    it(`names a failing ${name}() once, and answers as the default does from then on`, () => {
      const [kind, method] = name.split('.') as [(typeof KINDS)[number], string];
      for (const [misbehave, words] of MISBEHAVIOURS) {
        const all = {
          readAhead: defaultReadAhead(),
          cache: defaultCache(),
          routing: defaultRouting(),
          images: defaultImages(),
        };
        const { guard, told } = guarded({ ...all, [kind]: { ...all[kind], [method]: misbehave } });
        assert.deepEqual([call(guard), call(guard)], [right, right]);
        assert.deepEqual(told, guard.errors);
        assert.equal(told.length, 1);
        assert.ok(
          told[0]!.startsWith(`policy ${kind} of /p.mjs was replaced by the default: ${method}() `),
          told[0],
        );
        assert.match(told[0]!, words);
      }
    });

  it('limits what is read ahead at once', () => {
    for (const [answer, words] of [
      [[{ first: 0, count: 4097 }], /at most 4096 blocks/],
      [Array(257).fill({ first: 0, count: 1 }), /at most 256 ranges/],
    ] as const) {
      const { guard, told } = guarded({ readAhead: { onRead: () => answer } });
      assert.deepEqual(guard.policy('readAhead', defaultReadAhead()).onRead(REQUEST), []);
      assert.match(told[0]!, words);
    }
  });

  it('shares no object with the policy, and does not add the default to one that lacks a method', () => {
    class Own {
      answer = [{ first: 1, count: 2 }];
      onRead(request: { first: number }): unknown {
        request.first = -1;
        return this.answer;
      }
    }
    const own = new Own();
    const policy = guarded({ readAhead: own }).guard.policy('readAhead', defaultReadAhead());
    const request = { ...REQUEST };
    const answer = policy.onRead(request);
    own.answer[0]!.count = 1e9;
    assert.deepEqual([request, answer], [REQUEST, [{ first: 1, count: 2 }]]);
    assert.deepEqual([policy.onHint!(REQUEST), policy.onNeighbours!(REQUEST)], [[], null]);
  });

  it('replaces a policy that holds on to memory, but not one that only makes garbage', function () {
    this.timeout(60_000);
    for (const isKept of [false, true]) {
      const kept: Buffer[] = [];
      const onChange = (): string => {
        kept[isKept ? kept.length : 0] = Buffer.allocUnsafeSlow(2 ** 22);
        return 'now';
      };
      const { guard, told } = guarded({ images: { onChange } }, 2 ** 28);
      const policy = guard.policy('images', defaultImages());
      for (let i = 0; i < (isKept ? 5000 : 300) && told.length === 0; i++)
        policy.onChange({ ...PAGE, changes: 1 });
      assert.equal(policy.onChange({ ...PAGE, changes: 1 }), isKept ? 'later' : 'now');
      if (isKept) assert.match(told[0]!, /^policy images .* memory has grown by \d+ MiB .* allows 256 MiB$/);
    }
  });

  it('refuses a misspelt policy, method, parameter or setting', () => {
    const refused = (make: () => unknown, message: RegExp): void => assert.throws(make, { message });
    refused(() => guarded({ readahead: {} }), /there is no policy "readahead"; there are readAhead, cache/);
    refused(() => guarded({ readAhead: { onRequest: () => [] } }), /readAhead needs a method onRead\(\)/);
    refused(
      () => guarded({ cache: { ...defaultCache(), onEvict: () => [] } }),
      /cache has no event onEvict\(\)/,
    );
    refused(() => guarded(Promise.resolve({})), /must not be async/);
    refused(() => guarded(undefined), /must return an object/);
    refused(() => defaultReadAhead({ window: 1 } as object), /has no parameter "window"/);
    refused(() => defaultImages({ pageDeltas: 0 }), /"pageDeltas" of defaultImages must be/);
    refused(() => policySettings({ modul: '/p.mjs' }), /there is no "policies.modul"/);
    refused(() => policySettings({ module: 'p.mjs' }), /absolute path/);
    refused(() => policySettings({ options: { a: 1 } }), /needs "policies.module"/);
  });

  it('loads a module with its options, and says why it cannot', async () => {
    const handlers = process.listeners('uncaughtException');
    let files = 0;
    const load = async (text: string): Promise<PolicyGuard> => {
      const module = temp.path(`${files++}.mjs`);
      await fs.writeFile(module, text);
      return loadPolicies({ ...POLICY_SETTINGS, module, options: { when: 'now' } }, ['images'], assert.fail, {
        info: () => undefined,
      });
    };
    try {
      const guard = await load(
        'export const policies = ({ when }) => ({ images: { onChange: () => when } }); export default {};',
      );
      assert.equal(guard.policy('images', defaultImages()).onChange({ ...PAGE, changes: 1 }), 'now');
      await assert.rejects(load('export const policy = () => ({});'), /exports no function named "policies"/);
      await assert.rejects(
        load('export default () => { throw new Error("oops"); };'),
        /its function threw: oops/,
      );
      await assert.rejects(load('import "openaurora/policies";'), { code: 'INSTALL_LIBRARY' });
    } finally {
      // A daemon's handler would end this process at another test's failure.
      for (const one of process.listeners('uncaughtException'))
        if (!handlers.includes(one)) process.off('uncaughtException', one);
    }
  });
});

describe("a module's own figures", () => {
  it('are passed on, until they are not finite numbers', () => {
    for (const wrong of [
      () => ({ n: NaN }),
      () => 1,
      () => Promise.reject(new Error()),
      () => assert.fail(),
    ]) {
      const answers = [() => ({ n: 1 }), wrong];
      const { guard, told } = guarded({ figures: () => answers.shift()!() });
      assert.deepEqual([guard.figures(), guard.figures(), guard.figures()], [{ n: 1 }, {}, {}]);
      assert.match(told.join('\n'), /^figures\(\) of \/p.mjs (answered|threw).*$/);
    }
    assert.throws(() => guarded({ figures: {} }), /figures must be a function/);
  });
});
