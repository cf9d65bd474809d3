/** SET, SHOW, RESET and related commands: names of settings, and what they may be set to. */
import pg from 'pg';
import type { Session } from '../session.js';
import { names } from './catalog.js';

/** The roles and databases that settings are stored for. */
const STORED = 'alter\\s+(?:role|user|database)\\s+\\S+(?:\\s+in\\s+database\\s+\\S+)?';
const SET = `(?:set(?:\\s+(?:local|session))?|(?:${STORED}|alter\\s+system)\\s+set)`;

const PLACES: readonly { before: RegExp; which: string; words: readonly string[] }[] = [
  { before: /^alter\s+system\s+(?:re)?set\s+$/i, which: "context <> 'internal'", words: [] },
  { before: /^(?:show|reset)\s+$/i, which: 'true', words: ['ALL'] },
  {
    before: new RegExp(`^(?:set|${STORED}\\s+(?:re)?set)\\s+$`, 'i'),
    which: "context IN ('user', 'superuser')",
    words: [],
  },
  { before: /^set\s+(?:local|session)\s+$/i, which: "context IN ('user', 'superuser')", words: [] },
];
const NAMED = new RegExp(`^${SET}\\s+([\\w.]+)\\s+$`, 'i');
const VALUE = new RegExp(`^${SET}\\s+([\\w.]+)\\s*(?:=|\\sto\\s)\\s*$`, 'i');

/** Null where no setting belongs. */
export async function settings(session: Session, before: string, typed: string): Promise<string[] | null> {
  const [, name] = VALUE.exec(before) ?? [];
  if (name !== undefined) return values(session, name, typed);
  const place = PLACES.find((candidate) => candidate.before.test(before));
  if (place) {
    const found = await names(
      session,
      `SELECT pg_catalog.lower(name) FROM pg_catalog.pg_settings WHERE ${place.which}`,
      typed.toLowerCase(),
    );
    return [...found, ...beginning(place.words, typed)];
  }
  if (NAMED.test(before) && !/\s(?:transaction|constraints|role|time|characteristics)\s+$/i.test(before))
    return beginning(['TO'], typed);
  return null;
}

async function values(session: Session, name: string, typed: string): Promise<string[]> {
  const allowed = `SELECT CASE WHEN value ~ '^\\w+$' THEN value ELSE pg_catalog.quote_literal(value) END
FROM pg_catalog.pg_settings, pg_catalog.unnest(CASE vartype WHEN 'bool' THEN '{on,off}' ELSE enumvals END) AS value
WHERE pg_catalog.lower(name) = ${pg.escapeLiteral(name.toLowerCase())}`;
  return [...(await names(session, allowed, typed)), ...beginning(['DEFAULT'], typed)];
}

function beginning(words: readonly string[], typed: string): string[] {
  return words.filter((word) => word.startsWith(typed.toUpperCase()));
}
