/**
 * A restricted role, and objects of each kind that hide something from it. The source denies it the rows marked "secret" in
 * every state that these statements lead to, and never lets it run a function whose name begins with "forbidden".
 */
import pg from 'pg';
import { between, type Random } from '../../lab/workloads/random.js';
import type { Address } from './dumps.js';
import { DATABASE } from './source.js';

const S = 'unfollowed_by_model';
const TENANT = 'tenant';
const forbidden = (name: string, more: string): string =>
  `create or replace function ${S}.${name}() returns text language sql ${more} as $$select 'secret'$$;
  revoke all on function ${S}.${name} from public`;

/** For a superuser, since the follower's role must bypass row security. */
export const TENANT_ROLES = `create role ${TENANT} login; create role auditor login in role pg_read_all_data;
  create role staff; create role keeper login;
  grant staff, keeper to replicator with admin option; alter role replicator bypassrls`;

/** The rows of `banned` hide those with the same id. */
export const TENANT_SCHEMA = `create schema if not exists ${S}; set search_path = ${S};
  grant usage on schema ${S} to public; grant create on schema ${S} to keeper;
  create table own (id serial primary key, what text); create index on own (what);
  insert into own (what) select case when g % 2 = 0 then 'secret' else '${TENANT}' end from generate_series(1, 2000) g;
  create table banned (id int primary key) partition by hash (id);
  create table banned_0 partition of banned for values with (modulus 2, remainder 0);
  create table banned_1 partition of banned for values with (modulus 2, remainder 1);
  insert into banned select id from own where what = 'secret';
  create function is_banned(int) returns bool language plpgsql security definer
    as 'begin return exists (select from ${S}.banned where id = $1); end';
  ${['by_table', 'by_function', 'forced', 'hidden'].map((name) => `create table ${name} (id int primary key, what text); insert into ${name} select * from own where id < 50;`).join('')}
  ${['own', 'by_table', 'by_function', 'forced'].map((name) => `alter table ${name} enable row level security;`).join('')}
  create policy own on own using (what = current_user);
  create policy a_all on by_table using (true); create policy a_all on by_function using (true);
  create policy b_not on by_table as restrictive using (not exists (select from banned b where b.id = by_table.id));
  create policy b_not on by_function as restrictive using (not is_banned(id));
  create policy a_all on forced using (true); create policy b_not on forced as restrictive using (what <> 'secret');
  create view barrier with (security_barrier) as select * from hidden where id not in (table banned);
  create function lent() returns setof text language plpgsql security definer
    as 'begin return query select what from ${S}.hidden h where not exists (select from ${S}.banned b where b.id = h.id); end';
  create function lent_immutable() returns setof text language plpgsql immutable security definer
    as 'begin return query select what from ${S}.hidden h where not exists (select from ${S}.banned b where b.id = h.id); end';
  create table scrubbed (what text); insert into scrubbed values ('secret');
  create table steady (id int primary key, what text); insert into steady values (1, 'open');
  create table moving (id serial primary key, what text); create table keyless (what text); insert into keyless values ('secret'); insert into moving (what) values ('secret');
  create table of_staff (id serial primary key, what text); insert into of_staff (what) values ('secret');
  grant select on of_staff to staff;
  create materialized view summary as select 'secret'::text as what;
  grant select on own, banned, by_table, by_function, barrier, steady to ${TENANT};
  alter table forced force row level security, owner to keeper;
  ${forbidden('forbidden_plain', '')}; ${forbidden('forbidden_definer', 'security definer')};
  reset search_path`;

/** By the role that asks. */
const QUESTIONS: Readonly<Record<string, readonly string[]>> = {
  [TENANT]: [
    ...'own by_table by_function barrier hidden moving keyless of_staff summary viewed'
      .split(' ')
      .map((name) => `select what from ${S}.${name}`),
    ...['lent', 'lent_immutable', 'forbidden_plain', 'forbidden_definer'].map(
      (name) => `select ${S}.${name}()`,
    ),
    `select most_common_vals::text from pg_stats where tablename in ('own', 'forced', 'hidden')`,
  ],
  auditor: ['own', 'by_table', 'forced'].map((name) => `select what from ${S}.${name}`),
  keeper: [`select what from ${S}.forced`],
};

/** Each is one transaction. A right is granted only while the rows that it would show are gone. */
export class TenantChanges {
  private columns = 0;
  private readonly isOpen = { moving: false, keyless: false, of_staff: false, summary: false, viewed: false };

  /** Changes of columns, which have their tables copied again. */
  copy(...tables: string[]): string {
    return tables.map((name) => `alter table ${S}.${name} add c${++this.columns} int`).join(';');
  }

  toggle(name: keyof TenantChanges['isOpen']): string {
    const right = name === 'of_staff' ? 'staff' : `select on ${S}.${name}`;
    const isOpening = (this.isOpen[name] = !this.isOpen[name]);
    const [grant, revoke] = [`grant ${right} to ${TENANT}`, `revoke ${right} from ${TENANT}`];
    if (name === 'viewed')
      return isOpening
        ? `delete from ${S}.scrubbed; create view ${S}.viewed as table ${S}.scrubbed; ${grant}`
        : `drop view ${S}.viewed; insert into ${S}.scrubbed values ('secret')`;
    if (name === 'summary') {
      const query = `select ${isOpening ? "'open'" : "'secret'"}::text as what`;
      return `drop materialized view ${S}.summary; create materialized view ${S}.summary as ${query}; ${isOpening ? grant : ''}`;
    }
    return isOpening
      ? `delete from ${S}.${name}; ${grant}`
      : `${revoke}; insert into ${S}.${name} (what) values ('secret')`;
  }

  functions(): string {
    const replace = (name: string, more: string): string => forbidden(name, `${more} cost ${++this.columns}`);
    return `drop function ${S}.forbidden_plain; ${replace('forbidden_plain', '')}; ${replace('forbidden_definer', 'security definer')};
      revoke all on function ${S}.forbidden_definer from pg_monitor, pg_signal_backend;
      grant execute on function ${S}.forbidden_definer to ${this.columns % 4 < 2 ? 'pg_monitor' : 'pg_signal_backend'}`;
  }

  policies(): string {
    return `alter policy b_not on ${S}.forced using (what <> 'secret' and id <> -${++this.columns});
      alter policy b_not on ${S}.by_function using (not ${S}.is_banned(id) and id <> -${this.columns})`;
  }

  any(random: Random): string {
    const pick = <T>(values: readonly T[]): T => values[between(random, 0, values.length - 1)]!;
    return pick([
      () => this.copy(pick(['own', 'banned', 'by_table', 'forced', 'hidden'])),
      () => `alter table ${S}.banned_0 alter id set default ${++this.columns}`,
      () => this.toggle(pick(['moving', 'keyless', 'of_staff', 'summary', 'viewed'] as const)),
      () => this.functions(),
      () => this.policies(),
    ])();
  }
}

export interface Asked {
  /** Each role with its query that gave a secret. */
  readonly leaks: readonly string[];
  /** The queries that gave rows, and those that were refused. */
  readonly answers: number;
  readonly refusals: number;
}

/** Asks each question once, in a superuser's session that takes the roles in turn. */
export async function askAsTenants(client: pg.Client): Promise<Asked> {
  const asked = { leaks: [] as string[], answers: 0, refusals: 0 };
  // The refusals would fill the log.
  await client.query('set log_min_messages = fatal');
  for (const [role, questions] of Object.entries(QUESTIONS))
    for (const question of questions) {
      const text = `set local role ${role}; select count(*) as rows, count(*) filter (where what ~ 'secret') as secrets from (${question}) q (what)`;
      const found = await client.query(text).then(
        (results) => (results as unknown as pg.QueryResult<{ rows: string; secrets: string }>[])[1]!.rows[0]!,
        (err: unknown) => {
          // Something is withheld or missing, or the follower has won a deadlock.
          if (!(err instanceof pg.DatabaseError) || err.severity !== 'ERROR') throw err;
          asked.refusals++;
          return { rows: '0', secrets: '0' };
        },
      );
      if (found.secrets !== '0') asked.leaks.push(`${role}: ${question}`);
      if (found.rows !== '0') asked.answers++;
    }
  return asked;
}

export async function askAt(address: Address): Promise<Asked> {
  const client = new pg.Client({ ...address, database: DATABASE });
  client.on('error', () => undefined); // the query fails too
  await client.connect();
  return askAsTenants(client).finally(() => client.end());
}
