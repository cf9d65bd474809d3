/** Dispatches a \d command to its list. */
import type { Session } from '../session.js';
import { listAggregates, listFunctions, listOperators } from './functions.js';
import { printListing } from './listing.js';
import {
  listConfig,
  listDatabases,
  listDomains,
  listExtensionContents,
  listRoleSettings,
  listSchemas,
  listTypes,
} from './objects.js';
import { listAccessMethods, listCasts, listComments, RARE_LISTINGS } from './rare-listings.js';
import { SIMPLE_LISTINGS } from './simple-listings.js';
import type { DescribeOptions } from './columns.js';
import { listPartitioned, listPrivileges, listRelations } from './relations.js';
import { describePublications } from './publications.js';
import { listRoles } from './roles.js';
import { describeTables } from './table.js';
import { describeConfigurations, describeParsers } from './text-search.js';

/** Returns the arguments of the command one by one. */
export type NextArgument = () => string | null;

/** Runs a \d, \l or \z command; null when there is no such command. */
export async function describe(session: Session, name: string, next: NextArgument): Promise<boolean | null> {
  const run = find(name);
  if (!run) return null;
  const { print } = session;
  const pattern = next();
  const options: DescribeOptions = {
    pattern,
    isVerbose: name.includes('+'),
    withSystem: name.includes('S'),
  };
  // "x" asks for expanded output of this one.
  const flags = name.startsWith('d') ? name.slice(2) : name.replace(/^list/, '');
  if (flags.includes('x')) session.print = { ...print, expanded: 'on' };
  try {
    return await run(session, options, next);
  } finally {
    session.print = print;
  }
}

type Describer = (session: Session, options: DescribeOptions, next: NextArgument) => Promise<boolean>;

function rest(next: NextArgument, pattern: string | null): string[] {
  const list: string[] = [];
  if (pattern !== null) for (let arg = next(); arg !== null; arg = next()) list.push(arg);
  return list;
}

/** As in psql, letters after those that name a list are options, or ignored. */
function find(name: string): Describer | null {
  if (/^(l|list)(x?\+?|\+x)$/.test(name)) return listDatabases;
  if (/^z[Sx]*$/.test(name)) return listPrivileges;
  const first = name[1] ?? '';
  const second = name[2] ?? '';
  const isOneOf = (letters: string): boolean => second === '' || letters.includes(second);
  switch (first) {
    case '':
    case '+':
    case 'S':
      return (session, options) =>
        options.pattern === null
          ? listRelations(session, 'tvmsE', options)
          : describeTables(session, options);
    case 't':
    case 'v':
    case 'm':
    case 'i':
    case 's':
    case 'E':
      return (session, options) => listRelations(session, name.slice(1), options);
    case 'A':
      if (isOneOf('+x')) return listing('dA');
      if (!'cfop'.includes(second)) return null;
      return (session, { pattern }, next) =>
        listAccessMethods(session, name, pattern, pattern === null ? null : next());
    case 'a':
      return listAggregates;
    case 'c':
      return name.startsWith('dconfig') ? listConfig : listing('dc');
    case 'C':
      return (session, { pattern, isVerbose }) => listCasts(session, pattern, isVerbose);
    case 'd':
      if (name.startsWith('ddp')) return listing('ddp');
      return (session, { pattern, withSystem }) => listComments(session, pattern, withSystem);
    case 'D':
      return listDomains;
    case 'f':
      if (!isOneOf('+Sanptwx')) return null;
      return (session, options, next) =>
        listFunctions(session, name.slice(2), options, rest(next, options.pattern));
    case 'g':
    case 'u':
      return listRoles;
    case 'n':
      return listSchemas;
    case 'o':
      return (session, options, next) => listOperators(session, options, rest(next, options.pattern));
    case 'p':
      return listPrivileges;
    case 'P':
      if (!isOneOf('+tinx')) return null;
      return (session, options) => listPartitioned(session, name.slice(2), options);
    case 'T':
      return listTypes;
    case 'r':
      if (second === 'g') return listing('drg');
      if (!name.startsWith('drds')) return null;
      return (session, { pattern }, next) =>
        listRoleSettings(session, pattern, pattern === null ? null : next());
    case 'R':
      if (second === 'p' && name.includes('+'))
        return (session, { pattern }) => describePublications(session, pattern);
      return second === 'p' || second === 's' ? listing(`dR${second}`) : null;
    case 'F':
      if (!isOneOf('+xpdt')) return null;
      if (name.includes('+') && isOneOf('+x'))
        return (session, { pattern }) => describeConfigurations(session, pattern);
      if (name.includes('+') && second === 'p')
        return (session, { pattern }) => describeParsers(session, pattern);
      return listing(isOneOf('+x') ? 'dF' : `dF${second}`);
    case 'e':
      return second !== '' && 'suwt'.includes(second) ? listing(`de${second}`) : null;
    case 'x':
      if (name.includes('+')) return (session, { pattern }) => listExtensionContents(session, pattern);
      return listing('dx');
    case 'b':
    case 'l':
    case 'L':
    case 'O':
    case 'X':
    case 'y':
      return listing(`d${first}`);
    default:
      return null;
  }
}

/** A list that is one query. */
function listing(key: string): Describer {
  const make = (RARE_LISTINGS[key] ?? SIMPLE_LISTINGS[key])!;
  return (session, { pattern, isVerbose, withSystem }) =>
    printListing(session, make(isVerbose, withSystem || pattern !== null, session.serverMajor), pattern);
}
