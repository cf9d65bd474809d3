/** The terms that the page store and the adapter of RocksDB's binding (native-store.ts) have in common. */

/**
 * `rows` fills the block cache. `check` reads the same without doing so, and `keys` also leaves the values
 * out.
 */
export type ReadMode = 'rows' | 'check' | 'keys';

export interface ReadResult {
  /** Keys and values in turn, or keys alone. */
  readonly rows: Buffer[];
  /** False if a limit ended the read, so that more rows may follow. */
  readonly finished: boolean;
}

/** Ends a read after the first row for whose key it returns true. */
export type IsLastRow = (key: Buffer) => boolean;

/** The suffix of a store's directory while its files are being removed. The next opening removes what is left. */
export const REMOVED = '.removed';

/** As `limit` or `bytes` of a read. */
export const UNLIMITED = 0x7fff_ffff;
/** All keys lie in [FIRST_KEY, AFTER_LAST_KEY). */
export const FIRST_KEY = Buffer.from([0]);
export const AFTER_LAST_KEY = Buffer.from([0xff]);
