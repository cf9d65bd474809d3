/** Writes rows as JSON, in the forms that Neon has. A large value comes in pieces, to be counted. Pure. */
import { SMALL_BYTES } from './limits.js';

type Kind = 'text' | 'boolean' | 'number' | 'json';

/** By the OIDs of their types. A bigint or numeric stays text, because clients would round it. */
const KINDS = new Map<number, Kind>([
  ...withKind('boolean', 16),
  ...withKind('number', 21, 23, 700, 701),
  ...withKind('json', 114, 3802),
]);
/** The other built-in array types, except that of boxes, which has another delimiter. */
const TEXT_ARRAYS = [
  143, 271, 629, 651, 719, 775, 791, 1001, 1002, 1003, 1006, 1008, 1009, 1010, 1011, 1012, 1013, 1014, 1015,
  1016, 1017, 1018, 1019, 1027, 1028, 1034, 1040, 1041, 1115, 1182, 1183, 1185, 1187, 1231, 1263, 1270, 1561,
  1563, 2201, 2207, 2208, 2209, 2210, 2211, 2287, 2949, 2951, 3221, 3643, 3645, 3735, 3770, 3905, 3907, 3909,
  3911, 3913, 3927, 4073, 4090, 4097, 4192, 5039, 6150, 6151, 6152, 6153, 6155, 6157, 6442, 6491,
];
/** The kinds of the elements of built-in array types. An array of any other type stays text. */
const ELEMENT_KINDS = new Map<number, Kind>([
  ...withKind('boolean', 1000),
  ...withKind('number', 1005, 1007, 1021, 1022),
  ...withKind('json', 199, 3807),
  ...withKind('text', ...TEXT_ARRAYS),
]);

function withKind(kind: Kind, ...types: number[]): [number, Kind][] {
  return types.map((type) => [type, kind]);
}

export interface RowForm {
  readonly fields: readonly { readonly name: string; readonly dataTypeID: number }[];
  readonly arrayMode: boolean;
  readonly isRawText: boolean;
}

export function* rowPieces(
  values: readonly (string | null)[],
  { fields, arrayMode, isRawText }: RowForm,
): Generator<string> {
  yield arrayMode ? '[' : '{';
  for (const [i, value] of values.entries()) {
    const { name, dataTypeID } = fields[i]!;
    if (i > 0) yield ',';
    if (!arrayMode) yield `${JSON.stringify(name)}:`;
    const elementKind = ELEMENT_KINDS.get(dataTypeID);
    if (value === null) yield 'null';
    else if (isRawText) yield* stringPieces(value);
    else if (elementKind) yield* arrayPieces(value, elementKind);
    else yield* valuePieces(value, KINDS.get(dataTypeID) ?? 'text');
  }
  yield arrayMode ? ']' : '}';
}

/** The JSON may be six times as long. A surrogate pair that is cut becomes two valid escapes. */
export function* stringPieces(text: string): Generator<string> {
  yield '"';
  for (let at = 0; at < text.length; at += SMALL_BYTES)
    yield JSON.stringify(text.slice(at, at + SMALL_BYTES)).slice(1, -1);
  yield '"';
}

function valuePieces(text: string, kind: Kind): Iterable<string> {
  if (kind === 'boolean') return [String(text === 't')];
  // JSON has no NaN and no Infinity.
  if (kind === 'json' || (kind === 'number' && /^-?\d/.test(text))) return [text];
  return stringPieces(text);
}

/** Bounds, as in [0:1]={1,2}, have no place in JSON. */
function* arrayPieces(text: string, kind: Kind): Generator<string> {
  for (let at = text.indexOf('{'), end; at < text.length; at = end) {
    const first = text[at]!;
    end = at + 1;
    if ('{},'.includes(first)) yield first === ',' ? ',' : first === '{' ? '[' : ']';
    else if (first === '"') {
      while (end < text.length && text[end] !== '"') end += text[end] === '\\' ? 2 : 1;
      end++;
      yield* valuePieces(text.slice(at + 1, end - 1).replace(/\\(.)/gs, '$1'), kind);
    } else {
      while (end < text.length && !',}'.includes(text[end]!)) end++;
      const element = text.slice(at, end);
      yield* element === 'NULL' ? ['null'] : valuePieces(element, kind);
    }
  }
}
