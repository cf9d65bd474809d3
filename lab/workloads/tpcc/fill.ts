/** Creates TPC-C's tables and functions, and loads the rows with COPY. */
import pg from 'pg';
import type { Fill } from '../options.js';
import { seeded } from '../random.js';
import { withSessions, type Target } from '../target.js';
import { FUNCTIONS } from './functions.js';
import { Population, type Row } from './population.js';
import { chooseConstants, recordDatabase, sizesOf } from './rules.js';
import { INDEXES, TABLES, USE_SCHEMA, type Table } from './schema.js';

const ROWS_PER_COPY = 2000;

/** The part of node-postgres's connection that sends the data of a COPY. Its types leave that out. */
interface CopyConnection {
  sendCopyFromChunk(chunk: Buffer): void;
  endCopyFrom(): void;
}

function copy(session: pg.Client, table: Table, lines: readonly string[]): Promise<void> {
  return new Promise((resolve, reject) => {
    const query = new pg.Query(`copy ${table} from stdin (freeze)`, (err) => (err ? reject(err) : resolve()));
    const handleCopyInResponse = (connection: CopyConnection): void => {
      connection.sendCopyFromChunk(Buffer.from(`${lines.join('\n')}\n`, 'latin1'));
      connection.endCopyFrom();
    };
    session.query(Object.assign(query, { handleCopyInResponse }));
  });
}

async function copyAll(session: pg.Client, rows: Iterable<Row>): Promise<void> {
  const batches = new Map<Table, string[]>();
  for (const [table, values] of rows) {
    const lines = batches.get(table) ?? batches.set(table, []).get(table)!;
    if (lines.push(values.join('\t')) < ROWS_PER_COPY) continue;
    batches.delete(table);
    await copy(session, table, lines);
  }
  for (const [table, lines] of batches) await copy(session, table, lines);
}

export function fillTpcc(
  target: Target,
  { warehouses, reduced = false, seed = 0 }: Extract<Fill, { workload: 'tpcc' }>,
  signal: AbortSignal,
): Promise<void> {
  const random = seeded(seed, 'fill');
  const { fillLastName, run } = chooseConstants(random);
  return withSessions(target, 1, signal, async (session) => {
    await session.query(`drop schema if exists tpcc cascade; create schema tpcc; ${USE_SCHEMA}`);
    // COPY can freeze rows only in the transaction that created their table. It saves VACUUM from writing each page again.
    await session.query('begin');
    for (const [table, columns] of Object.entries(TABLES))
      await session.query(`create table ${table} (${columns})`);
    await copyAll(session, new Population(random, sizesOf(reduced), fillLastName).rows(warehouses));
    await session.query(`${INDEXES}; ${FUNCTIONS}; commit`);
    await session.query(`vacuum analyze ${Object.keys(TABLES).join(', ')}`);
    await recordDatabase(session, { warehouses, reduced, constants: run });
  });
}
