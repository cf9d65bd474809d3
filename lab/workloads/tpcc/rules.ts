/** The sizes and random values that TPC-C's fill and clients share. Clauses are those of revision 5.11. */
import type pg from 'pg';
import { recordedFill, recordFill } from '../filled.js';
import { between, type Random } from '../random.js';

export const DISTRICTS = 10;

/** The constants C of NURand, by the field that it chooses. */
export interface Constants {
  readonly lastName: number;
  readonly customer: number;
  readonly item: number;
}

/** The facts of a fill that loads and checks need. */
export interface Database {
  readonly warehouses: number;
  readonly reduced: boolean;
  /** All loads use the same, so the same rows are popular in each. */
  readonly constants: Constants;
}

export interface Sizes {
  readonly items: number;
  /** In each district, which also begins with as many orders. */
  readonly customers: number;
  /** How many of those orders are delivered. */
  readonly delivered: number;
  readonly lastNames: number;
}

export const sizesOf = (isReduced: boolean): Sizes =>
  isReduced
    ? { items: 10_000, customers: 300, delivered: 210, lastNames: 100 }
    : { items: 100_000, customers: 3000, delivered: 2100, lastNames: 1000 };

const MARKED_TABLE = 'tpcc.warehouse';

export const recordDatabase = (session: pg.Client, database: Database): Promise<void> =>
  recordFill(session, MARKED_TABLE, database);

export const recordedDatabase = (session: pg.Client): Promise<Database> =>
  recordedFill(session, MARKED_TABLE, `{ workload: 'tpcc', warehouses: 1 }`);

/** The non-uniform random number of clause 2.1.6. */
export function nuRand(random: Random, a: number, c: number, least: number, most: number): number {
  return (((between(random, 0, a) | between(random, least, most)) + c) % (most - least + 1)) + least;
}

/** Clause 2.1.6.1 limits the distance between the fill's constant for last names and that of the runs. */
export function chooseConstants(random: Random): { fillLastName: number; run: Constants } {
  const fillLastName = between(random, 0, 255);
  const allowed = Array.from({ length: 256 }, (_, c) => c).filter((c) => {
    const distance = Math.abs(c - fillLastName);
    return distance >= 65 && distance <= 119 && distance !== 96 && distance !== 112;
  });
  const lastName = allowed[between(random, 0, allowed.length - 1)]!;
  return {
    fillLastName,
    run: { lastName, customer: between(random, 0, 1023), item: between(random, 0, 8191) },
  };
}

const SYLLABLES = ['BAR', 'OUGHT', 'ABLE', 'PRI', 'PRES', 'ESE', 'ANTI', 'CALLY', 'ATION', 'EING'];

/** A syllable for each of the number's three digits (clause 4.3.2.3). */
export const lastName = (number: number): string =>
  [100, 10, 1].map((unit) => SYLLABLES[Math.floor(number / unit) % 10]).join('');

export const randomLastName = (random: Random, c: number, { lastNames }: Sizes): string =>
  lastName(nuRand(random, 255, c, 0, lastNames - 1));
