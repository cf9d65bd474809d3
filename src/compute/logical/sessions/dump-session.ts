/**
 * Lets pg_dump use one of our sessions with the source, through a private socket, and leaves out its locks.
 *
 * pg_dump locks all tables until it ends, so that no definition changes while it is printed. A TRUNCATE or DROP of any
 * one would then either wait for the whole dump, or end it. The follower finds out afterwards what has changed instead.
 */
import { once } from 'node:events';
import { promises as fs } from 'node:fs';
import net from 'node:net';
import os from 'node:os';
import path from 'node:path';
import { DbError } from '../../../base/errors.js';
import { cstring, HEAD_BYTES, message } from '../../../pgwire/frames.js';
import { typeOf, acceptClient, type Channel } from '../../../pgwire/channel.js';
import { type Session } from './session.js';

/** pg_dump turns the timeout off, but printing a view or a default waits for a table that is locked exclusively. */
const AFTER_SNAPSHOT = "set lock_timeout = '3s'; savepoint unlocked";
/** The functions that print views and rules keep their locks. */
const UNLOCK = 'rollback to unlocked';

/** `run` gets the socket's directory; the port is 1. The session cannot be used afterwards. */
export async function lendToDump<T>(source: Session, run: (directory: string) => Promise<T>): Promise<T> {
  const reported = await source.query(`select name, current_setting(name)
    from unnest('{server_version,client_encoding,standard_conforming_strings,is_superuser}'::text[]) name`);
  const parameters = Object.fromEntries(reported as [string, string][]);
  const lost = (why: string): DbError => new DbError('NET_PG_LOST', `pg_dump: ${why}`);
  const server = net.createServer((socket) => {
    // pg_dump reports the end of its connection, after any error that the source has sent.
    const end = (): void => void socket.end();
    acceptClient(socket, parameters, lost)
      .then((client) => relay(client, source.channel))
      .then(end, end);
  });
  const directory = await fs.mkdtemp(path.join(os.tmpdir(), 'aurora-dump-'));
  // The directory's own path may be too long for a socket.
  const handle = await fs.open(directory, 'r');
  try {
    await once(server.listen(`/proc/self/fd/${handle.fd}/.s.PGSQL.1`), 'listening');
    return await run(directory);
  } finally {
    server.close();
    await handle.close();
    await fs.rm(directory, { recursive: true, force: true });
  }
}

/** pg_dump sends only simple queries, one at a time. */
async function relay(client: Channel, source: Channel): Promise<void> {
  let hasSnapshot = false;
  for (let query; typeOf((query = await client.next())) === 'Q';) {
    const text = query.toString('utf8', HEAD_BYTES);
    if (text.startsWith('LOCK TABLE ')) {
      client.post(Buffer.concat([message('C', cstring('LOCK TABLE')), message('Z', Buffer.from('T'))]));
      continue;
    }
    const setsSnapshot = text.startsWith('SET TRANSACTION SNAPSHOT ');
    const mayLock = hasSnapshot && /^\s*(?:SELECT|WITH|EXECUTE)\b/.test(text);
    hasSnapshot ||= setsSnapshot;
    const ours = setsSnapshot ? AFTER_SNAPSHOT : mayLock ? UNLOCK : null;
    source.post(ours === null ? query : Buffer.concat([query, message('Q', cstring(ours))]));
    await passAnswer(source, client);
    // If ours has failed, so does the next statement of the transaction.
    if (ours !== null) await passAnswer(source, null);
  }
}

async function passAnswer(source: Channel, client: Channel | null): Promise<void> {
  for (let isComplete = false; !isComplete;) {
    const frames: Buffer[] = [];
    for (let frame: Buffer | null = await source.next(); frame; frame = isComplete ? null : source.take()) {
      frames.push(frame);
      isComplete = typeOf(frame) === 'Z';
    }
    await client?.write(Buffer.concat(frames));
  }
}
