// A small application as it would be written for Neon. It knows only its database's URL.
import { neon } from '@neondatabase/serverless';
import { eq, sql } from 'drizzle-orm';
import { drizzle } from 'drizzle-orm/neon-http';
import { integer, pgTable, text } from 'drizzle-orm/pg-core';

const account = pgTable('account', { name: text().primaryKey(), balance: integer().notNull() });

export function openBank(url) {
  const db = drizzle(neon(url));
  const add = (name, amount) =>
    db
      .update(account)
      .set({ balance: sql`${account.balance} + ${amount}` })
      .where(eq(account.name, name));
  return {
    accounts: () => db.select().from(account).orderBy(account.name),
    close: (name) => db.delete(account).where(eq(account.name, name)),
    // A batch is one request, and one transaction.
    transfer: (from, to, amount) => db.batch([add(to, amount), add(from, -amount)]),
  };
}
