/** Types of the server's answers: columns, rows, and the events that make up a query's answer. */
import type { ServerMessage } from './server-message.js';

/** A column of a result, as RowDescription describes it. */
export interface Field {
  name: string;
  dataTypeID: number;
  dataTypeModifier: number;
}

/** Values as the server's text, null for NULL. */
export type TextRow = (string | null)[];

/** Decodes some rows, at least one. Until then they take a fraction of the memory, and no time of the garbage collector. */
export type RowPiece = () => TextRow[];

/** Everything a query yields, in the order of the wire. */
export type QueryEvent =
  | { kind: 'notice'; notice: ServerMessage }
  | { kind: 'rows'; fields: Field[]; rows: TextRow[] } // a portion, when portions were asked for
  | { kind: 'tuples'; fields: Field[]; rows: TextRow[]; tag: string; pieces?: RowPiece[] } // `pieces`: the same rows
  | { kind: 'command'; tag: string }
  | { kind: 'empty' }
  | { kind: 'error'; error: ServerMessage }
  | { kind: 'copy-in'; binary: boolean }
  | { kind: 'copy-out' }
  | { kind: 'copy-both' } // a replication stream, which is ended at once
  | { kind: 'copy-data'; chunk: Buffer } // one row or several
  | { kind: 'copy-done' }
  | { kind: 'description'; fields: Field[] } // of a statement that was only described
  | { kind: 'sync' } // in a pipeline: all before it has been answered
  | { kind: 'aborted' } // in a pipeline: not run, for an error before it
  | { kind: 'lost' };

/**
 * A message of the server by the name that the pg package
 * has for it; `name` tells which of the fields are there.
 */
export interface Message extends ServerMessage {
  name: string;
  length: number;
  fields?: Field[] | TextRow;
  rows?: RowPiece;
  text?: string;
  status?: string;
  binary?: boolean;
  chunk?: Buffer;
  parameterName?: string;
  parameterValue?: string;
  processID?: number;
  processId?: number;
  secretKey?: number;
  channel?: string;
  payload?: string;
  mechanisms?: string[];
  data?: string;
  salt?: Buffer;
}

/** The argument of the event "parameterStatus" of a connection. */
export interface ParameterStatus {
  readonly parameterName: string;
  readonly parameterValue: string;
}
