/**
 * PostgreSQL's client encodings: how many bytes a character
 * has in each, and how many columns it takes on a screen.
 */

/** The shape of a character that begins with two given bytes, the first of them above 0x7f. */
export interface CharacterShape {
  bytes: number;
  columns: 1 | 2;
}

type Shape = (first: number, second: number) => CharacterShape;

const BYTE: CharacterShape = { bytes: 1, columns: 1 };
const NARROW_PAIR: CharacterShape = { bytes: 2, columns: 1 };
const PAIR: CharacterShape = { bytes: 2, columns: 2 };
const TRIPLE: CharacterShape = { bytes: 3, columns: 2 };
const QUADRUPLE: CharacterShape = { bytes: 4, columns: 2 };

/** Bytes of the EUC encodings that put the next character, and only that, into another set. */
const SINGLE_SHIFT_2 = 0x8e;
const SINGLE_SHIFT_3 = 0x8f;

function euc(afterShift2: CharacterShape): Shape {
  return (first) => (first === SINGLE_SHIFT_2 ? afterShift2 : first === SINGLE_SHIFT_3 ? TRIPLE : PAIR);
}

const pair: Shape = () => PAIR;
/** Half-width katakana are one byte. */
const shiftJis: Shape = (first) => (first >= 0xa1 && first <= 0xdf ? BYTE : PAIR);

function mule(first: number): CharacterShape {
  if (first <= 0x80) return BYTE;
  if (first <= 0x8d) return NARROW_PAIR;
  if (first >= 0x90 && first <= 0x99) return TRIPLE;
  if (first === 0x9a || first === 0x9b) return { bytes: 3, columns: 1 };
  return first === 0x9c || first === 0x9d ? QUADRUPLE : BYTE;
}

/** Encodings of several bytes a character; in all others but UTF-8 a byte is a character. */
const MULTIBYTE: Readonly<Record<string, Shape>> = {
  EUC_JP: euc(NARROW_PAIR),
  EUC_JIS_2004: euc(NARROW_PAIR),
  EUC_KR: euc(PAIR),
  JOHAB: euc(PAIR),
  EUC_CN: euc(TRIPLE),
  EUC_TW: euc(QUADRUPLE),
  MULE_INTERNAL: mule,
  SJIS: shiftJis,
  SHIFT_JIS_2004: shiftJis,
  BIG5: pair,
  GBK: pair,
  UHC: pair,
  GB18030: (_, second) => (second >= 0x30 && second <= 0x39 ? QUADRUPLE : PAIR),
};

/** `encoding` by the name that the server reports. */
export function shapeOf(encoding: string, first: number, second: number): CharacterShape {
  return MULTIBYTE[encoding]?.(first, second) ?? BYTE;
}

/** The names that the C library has for them, without punctuation. */
const LOCALE_NAMES: Readonly<Record<string, string>> = {
  utf8: 'UTF8',
  iso88591: 'LATIN1',
  iso88592: 'LATIN2',
  iso88593: 'LATIN3',
  iso88594: 'LATIN4',
  iso88595: 'ISO_8859_5',
  iso88596: 'ISO_8859_6',
  iso88597: 'ISO_8859_7',
  iso88598: 'ISO_8859_8',
  iso88599: 'LATIN5',
  iso885910: 'LATIN6',
  iso885913: 'LATIN7',
  iso885914: 'LATIN8',
  iso885915: 'LATIN9',
  iso885916: 'LATIN10',
  koi8r: 'KOI8R',
  koi8u: 'KOI8U',
  eucjp: 'EUC_JP',
  euckr: 'EUC_KR',
  euccn: 'EUC_CN',
  gb2312: 'EUC_CN',
  euctw: 'EUC_TW',
  gb18030: 'GB18030',
  gbk: 'GBK',
  big5: 'BIG5',
  sjis: 'SJIS',
  shiftjis: 'SJIS',
};

/** Resolves client_encoding=auto: the encoding of the locale, SQL_ASCII for "C"; null when the locale names none. */
export function localeEncoding(env: NodeJS.ProcessEnv): string | null {
  const locale = env['LC_ALL'] || env['LC_CTYPE'] || env['LANG'] || 'C';
  if (locale === 'C' || locale === 'POSIX') return 'SQL_ASCII';
  const codeset = /\.([^@]+)/.exec(locale)?.[1]!.toLowerCase().replace(/[-_]/g, '') ?? '';
  return LOCALE_NAMES[codeset] ?? (/^cp125\d$/.test(codeset) ? codeset.replace('cp', 'WIN') : null);
}
