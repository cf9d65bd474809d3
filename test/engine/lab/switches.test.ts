// Switches of the laboratory: production's defaults, clear errors for wrong ones, and no way to endanger
// data.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { isDbError } from '../../../src/base/errors.js';
import { loadPolicy } from '../../../src/engine/lab/own-policy.js';
import {
  COMPUTE_SWITCHES,
  computeSwitches,
  STORAGE_SWITCHES,
  isLabVolume,
  labVolumeId,
  storageSwitches,
} from '../../../src/engine/lab/switches.js';

const ORDINARY = randomUUID();
const LAB = labVolumeId(randomUUID());

const DISTANT = { pagePool: false, borrowing: false };

describe("the laboratory's switches", () => {
  it('default to the values of production', () => {
    assert.deepEqual(storageSwitches(undefined, ORDINARY), STORAGE_SWITCHES);
    assert.deepEqual(computeSwitches({}, ORDINARY), COMPUTE_SWITCHES);
    assert.deepEqual(storageSwitches({ logInPlace: true }, ORDINARY), {
      ...STORAGE_SWITCHES,
      logInPlace: true,
    });
  });

  it('endanger only volumes that the laboratory made', () => {
    for (const id of [ORDINARY, 'test-volume', '']) assert.ok(!isLabVolume(id));
    assert.ok(isLabVolume(LAB));
    const refused = (given: object, of: typeof storageSwitches | typeof computeSwitches): void => {
      assert.throws(
        () => of(given, ORDINARY),
        (err) => isDbError(err, 'LAB_ONLY') && err.reaction === 'usage',
      );
      assert.deepEqual(of(given, LAB), { ...of({}, LAB), ...(of === computeSwitches && DISTANT), ...given });
    };
    refused({ syncUs: 0 }, storageSwitches);
    refused({ replayPolicy: '/policy.mjs' }, storageSwitches);
    refused({ roundTripUs: 100 }, computeSwitches);
    refused({ roundTripUs: { 1: 100, 2: 0.5 } }, computeSwitches);
    refused({ bytesPerSecond: 1e6 }, computeSwitches);
  });

  it('bypass a simulated network only where they ask for that', () => {
    const shortcuts = (given: object, id = LAB): boolean[] => {
      const { pagePool, borrowing } = computeSwitches({ roundTripUs: 0, ...given }, id);
      return [pagePool, borrowing];
    };
    assert.deepEqual(shortcuts({}), [false, false]);
    assert.deepEqual(shortcuts({}, ORDINARY), [true, true]);
    assert.deepEqual(shortcuts({ borrowing: true }), [false, true]);
    assert.deepEqual(shortcuts({ remoteMemory: 'always' }), [true, false]);
  });

  it('are refused with the name of the wrong one', () => {
    const wrong = (
      given: unknown,
      of: typeof storageSwitches | typeof computeSwitches,
      words: RegExp,
    ): void =>
      assert.throws(
        () => of(given, LAB),
        (err) => isDbError(err, 'USAGE_CONFIG') && words.test(err.message),
      );
    wrong([], storageSwitches, /"switches" must be an object/);
    wrong({ syncMs: 1 }, storageSwitches, /no "switches.syncMs"/);
    for (const syncUs of [-1, '10', NaN, 2e6])
      wrong({ syncUs }, storageSwitches, /"switches.syncUs" must be null or/);
    wrong({ logInPlace: 1 }, storageSwitches, /true or false/);
    wrong({ replayPolicy: 1 }, storageSwitches, /the path of a module/);
    wrong({ hedgedReads: 'no' }, computeSwitches, /true or false/);
    wrong({ roundTripUs: { 1: null } }, computeSwitches, /an object of such numbers/);
  });

  it("load a user's policy, and say why one cannot be used", async () => {
    const directory = await fs.mkdtemp(path.join(os.tmpdir(), 'oa-policy-'));
    const file = async (text: string, name = 'p.mjs'): Promise<string> => {
      await fs.writeFile(path.join(directory, name), text);
      return path.join(directory, name);
    };
    try {
      const policy = loadPolicy(
        await file('export default {}; export const policy = () => "now";'),
      ) as () => string;
      assert.equal(policy(), 'now');
      assert.equal((loadPolicy(await file('module.exports = () => 7;', 'p.cjs')) as () => number)(), 7);
      for (const [name, text] of [
        ['none.mjs', 'export const a = 1;'],
        ['bad.mjs', 'export default ('],
      ] as const) {
        const bad = await file(text, name);
        assert.throws(
          () => loadPolicy(bad),
          (err) => isDbError(err, 'USAGE_POLICY') && err.message.includes(bad),
        );
      }
      assert.throws(
        () => loadPolicy(path.join(directory, 'absent.mjs')),
        (err) => isDbError(err, 'USAGE_POLICY'),
      );
    } finally {
      await fs.rm(directory, { recursive: true, force: true });
    }
  });
});
