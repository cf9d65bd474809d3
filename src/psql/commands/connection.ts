/** \connect, \conninfo, \password, \encoding. */
import type { TLSSocket } from 'node:tls';
import { resolveConnection, type ResolvedConnection } from '../../pgwire/client/options.js';
import {
  isConnectionString,
  parseConnectionString,
  type ConnectionParameters,
} from '../../pgwire/client/connection-string.js';
import pg from 'pg';
import { localeEncoding } from '../../pgwire/text/encoding.js';
import { errorMessage, isDbError } from '../../base/errors.js';
import { textTable } from '../print/types.js';
import { afterFailover, openWire } from '../reconnect.js';
import { execute } from '../queries/run.js';
import type { Session } from '../session.js';
import { parseBoolean } from '../settings.js';
import { fail, type SlashCommand, type SlashContext, type SlashResult } from '../slash.js';
import type { Wire } from '../../pgwire/client/wire.js';

/** An argument of \connect; "-" and nothing mean "as before". */
function connectArg(context: SlashContext): string | undefined {
  const arg = context.quotedArg('name-as-is', true);
  if (!arg || (arg.quote === '' && (arg.text === '' || arg.text === '-'))) return undefined;
  return arg.text;
}

async function runConnect(context: SlashContext): Promise<SlashResult> {
  const { session } = context;
  let dbname = connectArg(context);
  let reuse: boolean | null = null;
  if (dbname?.startsWith('-reuse-previous=')) {
    const word = dbname.slice('-reuse-previous='.length);
    reuse = parseBoolean(word);
    if (reuse === null)
      return fail(session, `unrecognized value "${word}" for "-reuse-previous": Boolean expected`);
    dbname = connectArg(context);
  }
  const [user, host, port] = [connectArg(context), connectArg(context), connectArg(context)];
  const isString = dbname !== undefined && isConnectionString(dbname);
  if (isString && (user ?? host ?? port) !== undefined)
    return fail(session, 'Do not give user, host, or port separately when using a connection string');
  let previous = (reuse ?? !isString) ? session.target : null;
  if ((reuse ?? !isString) && !previous)
    return fail(session, 'No database connection exists to re-use parameters from');
  try {
    if (previous && !isString && (host ?? port) === undefined) previous = afterFailover(session, previous);
    const target = nextTarget(session, previous, { dbname, user, host, port }, isString);
    return await switchTo(session, target);
  } catch (err) {
    if (!isDbError(err)) throw err;
    return connectFailed(session, errorMessage(err));
  }
}

interface ConnectArgs {
  dbname: string | undefined;
  user: string | undefined;
  host: string | undefined;
  port: string | undefined;
}

/** Merges the arguments of \connect over the previous connection's parameters. */
function nextTarget(
  session: Session,
  previous: ResolvedConnection | null,
  args: ConnectArgs,
  isString: boolean,
): ResolvedConnection {
  const { env } = session.io;
  if (!previous) return resolveConnection({ ...args, applicationName: 'psql' }, env, session.fallback);
  const given: ConnectionParameters = isString ? parseConnectionString(args.dbname!) : {};
  const bare = resolveConnection(
    {
      ...args,
      host: args.host ?? given.host ?? previous.host,
      port: args.port ?? given.port ?? previous.port,
      user: args.user ?? given.user ?? previous.user,
      applicationName: 'psql',
    },
    withoutTarget(env),
    null,
  );
  const sameServer = bare.host === previous.host && bare.port === previous.port;
  const namesDatabase = isString ? given.dbname : args.dbname;
  const servers = sameServer ? previous.servers : bare.servers;
  return {
    ...previous,
    host: servers[0]!.host,
    port: servers[0]!.port,
    servers,
    user: bare.user,
    database: namesDatabase ? bare.database : previous.database,
    password: bare.password ?? (sameServer && bare.user === previous.user ? previous.password : undefined),
    wish: given.target_session_attrs === undefined ? previous.wish : bare.wish,
    balance: given.load_balance_hosts === undefined ? previous.balance : bare.balance,
    ssl: given.sslmode === undefined ? previous.ssl : bare.ssl,
    parameters: { ...previous.parameters, ...given },
    extra: { ...previous.extra, ...(isString ? bare.extra : {}) },
  };
}

/** Copies the environment without the variables that would override the previous connection's parameters. */
function withoutTarget(env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const names = ['PGSERVICE', 'PGHOST', 'PGHOSTADDR', 'PGPORT', 'PGUSER', 'PGDATABASE', 'PGPASSWORD'];
  return Object.fromEntries(Object.entries(env).filter(([name]) => !names.includes(name)));
}

async function switchTo(session: Session, target: ResolvedConnection): Promise<SlashResult> {
  const { wire: oldWire, target: oldTarget } = session;
  const wire = await openWire(session, target);
  session.adopt(wire, target);
  if (!session.settings.quiet) {
    const moved = !oldWire || oldTarget!.host !== target.host || oldTarget!.port !== target.port;
    session.say(
      `You are now connected to database "${target.database}" as user "${target.user}"${moved ? where(wire, target) : ''}.\n`,
    );
  }
  await oldWire?.close();
  return 'done';
}

function where(wire: Wire, { host, port }: ResolvedConnection): string {
  if (host.startsWith('/')) return ` via socket in "${host}" at port "${port}"`;
  const address = remoteAddress(wire);
  return address !== undefined && address !== host
    ? ` on host "${host}" (address "${address}") at port "${port}"`
    : ` on host "${host}" at port "${port}"`;
}

function remoteAddress(wire: Wire): string | undefined {
  return (wire.client.connection.stream as { remoteAddress?: string }).remoteAddress;
}

/** A script must not continue against the wrong database: there the old connection is closed. */
async function connectFailed(session: Session, message: string): Promise<SlashResult> {
  if (session.isInteractive) {
    session.info(message);
    if (session.wire) session.info('Previous connection kept');
    return 'error';
  }
  session.error(`\\connect: ${message}`);
  const old = session.wire;
  session.disown();
  session.target = null;
  await old?.close();
  return 'error';
}

async function runConninfo({ session }: SlashContext): Promise<SlashResult> {
  const { wire, target } = session;
  if (!wire || !target) {
    session.say('You are currently not connected to a database.\n');
    return 'done';
  }
  const isSocket = target.host.startsWith('/');
  const address = remoteAddress(wire);
  const stream = wire.client.connection.stream as Partial<TLSSocket>;
  const isEncrypted = stream.encrypted === true;
  const rows = [
    ['Database', target.database],
    ['Client User', target.user],
    isSocket ? ['Socket Directory', target.host] : ['Host', target.host],
    ...(!isSocket && address !== undefined && address !== target.host ? [['Host Address', address]] : []),
    ['Server Port', String(target.port)],
    ['Options', String(target.extra.options ?? '')],
    ['Protocol Version', '3.0'],
    ['Password Used', String(wire.usedPassword)],
    ['GSSAPI Authenticated', 'false'],
    ['Backend PID', String(wire.processId)],
    ['SSL Connection', String(isEncrypted)],
    ...(isEncrypted
      ? [
          ['SSL Library', 'OpenSSL'],
          ['SSL Protocol', stream.getProtocol?.() ?? 'unknown'],
          ['SSL Cipher', stream.getCipher?.().name ?? 'unknown'],
          ['SSL Compression', 'false'],
          ['ALPN', stream.alpnProtocol || 'none'],
        ]
      : []),
    ['Superuser', wire.parameters.get('is_superuser') ?? 'unknown'],
    ['Hot Standby', wire.parameters.get('in_hot_standby') ?? 'unknown'],
  ];
  const table = textTable(['Parameter', 'Value'], rows);
  await session.printTable({ ...table, title: 'Connection Information' });
  return 'done';
}

async function runPassword(context: SlashContext): Promise<SlashResult> {
  const { session } = context;
  let user = context.arg('name', true);
  if (user === null) {
    const result = await execute(session, 'SELECT CURRENT_USER');
    if (!result) return 'error';
    user = result.rows[0]![0]!;
  }
  const password = await session.ask(`Enter new password for user "${user}": `, false);
  const again = password === null ? null : await session.ask('Enter it again: ', false);
  if (password === null || again === null) return 'error';
  if (password !== again) return fail(session, "Passwords didn't match.");
  const client = session.client;
  if (!client) return 'error';
  const method = await execute(session, 'SHOW password_encryption', { hidden: true });
  if (!method) return 'error';
  const { md5Verifier, scramVerifier } = await import('../../pgwire/client/password.js'); // the server, and its log, never see the password
  // Servers before PostgreSQL 16 report no number, and always use this one.
  const iterations = Number(session.wire?.parameters.get('scram_iterations') ?? 4096);
  const secret =
    method.rows[0]![0] === 'scram-sha-256'
      ? scramVerifier(password, iterations)
      : md5Verifier(password, user);
  const sql = `ALTER USER ${client.escapeIdentifier(user)} PASSWORD ${client.escapeLiteral(secret)}`;
  return (await execute(session, sql, { hidden: true })) ? 'done' : 'error';
}

/** \encoding shows the client encoding, \encoding NAME sets it. */
async function runEncoding(context: SlashContext): Promise<SlashResult> {
  const { session } = context;
  const name = context.arg();
  if (name === null) session.say(`${session.encoding}\n`);
  else if (await setEncoding(session, name)) session.syncEncoding();
  else session.error(`${name}: invalid encoding name or conversion procedure not found`);
  return 'done';
}

/** Sets the client encoding. False when the server refuses it; its error is not shown. */
async function setEncoding({ wire, io }: Session, name: string): Promise<boolean> {
  const encoding = name === 'auto' ? localeEncoding(io.env) : name;
  if (!wire || encoding === null) return false;
  let ok = true;
  wire.query(`SET client_encoding TO ${pg.escapeLiteral(encoding)}`);
  for (let event = await wire.next(); event; event = await wire.next())
    if (event.kind === 'error' || event.kind === 'lost') ok = false;
  return ok;
}

export const connectionCommands: Record<string, SlashCommand> = {
  c: { run: runConnect },
  connect: { run: runConnect },
  conninfo: { run: runConninfo },
  password: { run: runPassword },
  encoding: { run: runEncoding },
};
