/** Reads aurora-dev.json, the optional file in which a team commits its choices. */
import path from 'node:path';
import { checkedDestinations } from '../compute/outbound.js';
import { unlessAbsentNow } from '../base/absent-files.js';
import { DbError, errnoWords, isDbError } from '../base/errors.js';
import { MAJORS } from '../engine/majors.js';
import { readUserText } from '../base/user-file.js';

export const CHOICES_FILE = 'aurora-dev.json';
/** The variables that name a database to a command. */
export const VARIABLES = ['DATABASE_URL', 'PGHOST', 'PGPORT', 'PGUSER', 'PGPASSWORD', 'PGDATABASE'] as const;
export type Variable = (typeof VARIABLES)[number];

export const PLACEHOLDER = new RegExp(`\\$\\{(${VARIABLES.join('|')})\\}`, 'g');

export interface Choices {
  readonly postgresVersion?: number;
  readonly locale?: string;
  /** They must be available. The project's migrations create them. */
  readonly extensions?: readonly string[];
  /** The servers that branches may connect to. */
  readonly allow?: readonly string[];
  /** PostgreSQL's settings. */
  readonly settings?: Readonly<Record<string, string | number | boolean>>;
  /** They are created beside the database of the URL. */
  readonly databases?: readonly string[];
  /** Further variables, each with the one whose value it gets, or with a text in which PLACEHOLDER stands for one. */
  readonly variables?: Readonly<Record<string, string>>;
}

const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);
const isText = (value: unknown, form: RegExp): boolean => typeof value === 'string' && form.test(value);
const isList = (value: unknown, form: RegExp): boolean =>
  Array.isArray(value) && value.every((one) => isText(one, form));
const VERSIONS: readonly unknown[] = MAJORS.map(({ postgresMajor }) => postgresMajor);
const isVariable = (name: unknown): boolean => VARIABLES.includes(name as Variable);
/** Files of variables have no common way to quote the other characters. */
const isTemplate = (value: unknown): boolean =>
  typeof value === 'string' &&
  value.search(PLACEHOLDER) >= 0 &&
  !/[^ -~]|["'`$\\]/.test(value.replace(PLACEHOLDER, ''));

/** With `isEntry`, the value is an object, and that checks each of its entries. */
type Rule = [
  expected: string,
  isValid: (value: unknown) => boolean,
  isEntry?: (name: string, value: unknown) => boolean,
];

const KEYS: Readonly<Record<keyof Choices, Rule>> = {
  postgresVersion: [`the number ${VERSIONS.join(' or ')}`, (value) => VERSIONS.includes(value)],
  locale: ['the name of a locale, such as "en_US.UTF-8"', (value) => isText(value, /^\w[\w.@-]*$/)],
  extensions: ['a list of names, such as ["vector"]', (value) => isList(value, /^\w[\w-]{0,62}$/)],
  allow: ['a list of servers, such as ["db.example.org:5432"]', (value) => isList(value, /./)],
  settings: [
    'an object such as {"work_mem": "64MB"}, with names in lower case, and strings, numbers or booleans as values',
    isObject,
    (name, one) => /^[a-z_][a-z\d_.]*$/.test(name) && ['string', 'number', 'boolean'].includes(typeof one),
  ],
  databases: ['a list of names, such as ["shadow"]', (value) => isList(value, /^\w[\w-]{0,62}$/)],
  variables: [
    `an object such as {"DB_HOST": "PGHOST", "DB_ADDRESS": "\${PGHOST}:\${PGPORT}"}. Its keys are new names or DATABASE_URL, and its values use ${VARIABLES.join(', ')}, in ASCII text without quotes or backslashes`,
    isObject,
    (name, of) =>
      /^(?!PATH$|AURORA_)[A-Za-z_]\w*$/.test(name) &&
      (!isVariable(name) || name === 'DATABASE_URL') &&
      (isVariable(of) || isTemplate(of)),
  ],
};

/** `top`: the work tree's directory. Throws USAGE_DEV_FILE. */
export function readChoices(top: string): Choices {
  const file = path.join(top, CHOICES_FILE);
  try {
    return checked(JSON.parse(unlessAbsentNow(() => readUserText(file), '{}')));
  } catch (cause) {
    const hint =
      (isDbError(cause) && cause.hint) ||
      `It is a JSON object with any of these keys: ${Object.keys(KEYS).join(', ')}.`;
    throw new DbError('USAGE_DEV_FILE', `could not use file "${file}": ${errnoWords(cause)}`, {
      hint,
      cause,
    });
  }
}

function checked(parsed: unknown): Choices {
  if (!isObject(parsed)) throw new Error('it is not a JSON object');
  for (const [key, value] of Object.entries(parsed)) {
    if (!Object.hasOwn(KEYS, key)) throw new Error(`unrecognized key "${key}"`);
    const [expected, isValid, isEntry] = KEYS[key as keyof Choices];
    if (!isValid(value)) throw new Error(`"${key}" must be ${expected}`);
    for (const [name, one] of isEntry ? Object.entries(value as object) : [])
      if (!isEntry!(name, one)) throw new Error(`invalid entry "${name}": "${key}" must be ${expected}`);
  }
  const { allow } = parsed as Choices;
  return { ...parsed, allow: allow && checkedDestinations(allow) };
}
