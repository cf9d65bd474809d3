/** The parts of logical following that need no server: visibility of transactions, patterns, and the statements for a dump's entries. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import type { Entry } from '../../src/compute/logical/schema/archive.js';
import { adapt, creation, removal } from '../../src/compute/logical/schema/definitions.js';
import { visibleIn } from '../../src/compute/logical/relay.js';
import { matches, type Service } from '../../src/compute/logical/source/services.js';
import { withoutColumnVersions } from '../../src/compute/logical/schema/storage-settings.js';
import { LOGICAL_STATE_FILE, logicalNotice, logicalStateOf } from '../../src/engine/copies/logical-state.js';

const BLANK = { id: 1, oid: 0, schema: 'public', name: 't', owner: 'app', isPostData: false, drop: '' };
const entry = (kind: string, create: string, more: Partial<Entry> = {}): Entry => ({
  ...BLANK,
  accessMethod: '',
  needs: [],
  kind,
  create,
  ...more,
});
const scope = {
  service: { roles: ['rds_*'], extensions: ['aws_*'] } as unknown as Service,
  role: 'us',
  groups: [],
};

describe('logical following', () => {
  it('knows which transactions a snapshot sees, also across a wraparound', () => {
    const epoch = 2n ** 32n;
    const sees = visibleIn(`${epoch - 5n}:${epoch + 10n}:${epoch - 5n},${epoch + 4n}`);
    assert.deepEqual([2 ** 32 - 6, 2 ** 32 - 5, 3, 4, 9, 10, 11].map(sees), [
      true,
      false,
      true,
      false,
      true,
      false,
      false,
    ]);
    assert.deepEqual([99, 100].map(visibleIn('100:100:')), [true, false]);
  });

  it('warns that a copy which release 0.10.2 has made may lack rows', () => {
    const content = readFileSync(new URL('../cluster/stored/logical-state-ed8e0d01.json', import.meta.url));
    const state = logicalStateOf([{ name: LOGICAL_STATE_FILE, content }])!;
    assert.match(logicalNotice(state, 0).join(), /^warning: .*any table may lack rows/);
    assert.deepEqual(logicalNotice({ ...state, tables: [] }, 0), []);
  });

  it('takes only "*" as special in a pattern', () => {
    const names = ['a.b_1', 'axb_1', 'a.b', 'A.b_1', '(x)'];
    assert.deepEqual(
      names.filter((name) => matches(['a.b_*', '(x)'], name)),
      ['a.b_1', '(x)'],
    );
    assert.deepEqual(
      names.filter((name) => matches([], name)),
      [],
    );
  });

  it('leaves out the versions of columns, which an earlier pg_dump prints as options', () => {
    for (const [kind, altered] of [
      ['TABLE', 'TABLE'],
      ['MATERIALIZED VIEW', 'TABLE'],
      ['FOREIGN TABLE', 'FOREIGN TABLE'],
    ] as const) {
      const set = (column: string, options: string): string =>
        `ALTER ${altered} ONLY public.t ALTER COLUMN ${column} SET (${options});\n`;
      const created = `CREATE ${kind} public.t ();\n`;
      const dumped =
        created +
        set('"a\nb"', 'pg_attver=24') +
        set('c', 'pg_attver=24, n_distinct=5') +
        set('d', 'n_distinct=-1, pg_attver=8');
      assert.equal(
        withoutColumnVersions(entry(kind, dumped)).create,
        created + set('c', 'n_distinct=5') + set('d', 'n_distinct=-1'),
      );
    }
  });

  it('undoes privileges in the opposite order', () => {
    const granted =
      'REVOKE ALL ON TABLE t FROM app;\nGRANT SELECT(a) ON TABLE t TO "x TO y" WITH GRANT OPTION;\n';
    assert.deepEqual(removal(entry('ACL', granted)), [
      'REVOKE SELECT(a) ON TABLE t FROM "x TO y" CASCADE',
      'GRANT ALL ON TABLE t TO app',
    ]);
    assert.deepEqual(
      removal(entry('DEFAULT ACL', 'ALTER DEFAULT PRIVILEGES FOR ROLE app GRANT SELECT ON TABLES TO r;\n')),
      ['ALTER DEFAULT PRIVILEGES FOR ROLE app REVOKE SELECT ON TABLES FROM r CASCADE'],
    );
  });

  it("leaves out the service's objects and user mappings, and gives its tables to our role", () => {
    const { entries, leftOut } = adapt(
      [
        entry('EXTENSION', 'CREATE EXTENSION aws_s3;', { id: 7, name: 'aws_s3' }),
        entry('COMMENT', "COMMENT ON EXTENSION aws_s3 IS 'x';", { needs: [7] }),
        entry('USER MAPPING', "CREATE USER MAPPING FOR app SERVER s OPTIONS (password 'x');", {
          schema: '',
          name: 'm',
        }),
        entry('TABLE', 'CREATE UNLOGGED TABLE public.t ();', {
          owner: 'rds_superuser',
          drop: 'DROP TABLE public.t;\n',
        }),
        entry('ACL', 'GRANT ALL ON TABLE public.t TO rds_superuser;\nGRANT ALL ON TABLE public.t TO r;'),
      ],
      scope,
    );
    assert.deepEqual(entries.map(creation), [
      'CREATE TABLE public.t ();\nALTER TABLE public.t OWNER TO "us"',
      'GRANT ALL ON TABLE public.t TO r;\n',
    ]);
    assert.deepEqual(leftOut, ['user mapping m: it may hold a password']);
  });
});
