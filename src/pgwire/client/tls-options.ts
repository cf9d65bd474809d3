/** sslmode and its certificates as options of Node's TLS. */
import fs from 'node:fs';
import os from 'node:os';
import type { ConnectionOptions as TlsOptions, SecureVersion } from 'node:tls';
import type pg from 'pg';
import { DbError, errnoWords, hasErrno } from '../../base/errors.js';
import { choose, unsupported, type ConnectionParameters } from './connection-string.js';
import { readUserFile } from '../../base/user-file.js';

const MODES = ['disable', 'allow', 'prefer', 'require', 'verify-ca', 'verify-full'] as const;
export type SslMode = (typeof MODES)[number];

const VERSIONS = ['TLSv1', 'TLSv1.1', 'TLSv1.2', 'TLSv1.3'] as const;

const LIST = /-----BEGIN X509 CRL-----[^]*?-----END X509 CRL-----/g;
/** The lists of large authorities have tens of megabytes. */
const LIST_BYTES_MAX = 128 * 1024 * 1024;
/** The names that "openssl rehash" gives. */
const HASHED_LIST = /^[0-9a-f]{8}\.r\d+$/;

/** Parses sslmode. Throws USAGE_CONNECTION for an unknown mode, and for one that is too weak for another parameter. */
export function sslMode(given: ConnectionParameters): SslMode {
  const { sslmode, sslrootcert } = given;
  const isSystem = sslrootcert === 'system';
  const mode = MODES.find((name) => name === (sslmode ?? (isSystem ? 'verify-full' : 'prefer')));
  if (!mode) throw new DbError('USAGE_CONNECTION', `invalid sslmode value: "${sslmode}"`);
  if (isSystem && mode !== 'verify-full')
    throw new DbError(
      'USAGE_CONNECTION',
      `weak sslmode "${mode}" may not be used with sslrootcert=system (use "verify-full")`,
    );
  const isWeak = MODES.indexOf(mode) < MODES.indexOf('require');
  if (choose(given, 'sslnegotiation', ['postgres', 'direct']) === 'direct' && isWeak)
    throw new DbError(
      'USAGE_CONNECTION',
      `weak sslmode "${mode}" may not be used with sslnegotiation=direct (use "require", "verify-ca", or "verify-full")`,
    );
  versions(given); // A mistake must be reported even if no TLS is tried.
  return mode;
}

/** Throws USAGE_CONNECTION. */
function versions(given: ConnectionParameters): Pick<TlsOptions, 'minVersion' | 'maxVersion'> {
  const limit = (keyword: `ssl_${'min' | 'max'}_protocol_version`, usual: SecureVersion): SecureVersion => {
    const version = VERSIONS.find((name) => name.toLowerCase() === (given[keyword] || usual).toLowerCase());
    if (version) return version;
    throw new DbError('USAGE_CONNECTION', `invalid "${keyword}" value: "${given[keyword]}"`);
  };
  const minVersion = limit('ssl_min_protocol_version', 'TLSv1.2');
  const maxVersion = limit('ssl_max_protocol_version', 'TLSv1.3');
  if (minVersion > maxVersion) throw new DbError('USAGE_CONNECTION', 'invalid SSL protocol version range');
  return { minVersion, maxVersion };
}

/** Whether to try TLS, and then whether to try the other way; over a socket file there is no TLS. */
export function tlsAttempts(mode: SslMode, host: string): boolean[] {
  if (host.startsWith('/') || mode === 'disable') return [false];
  if (mode === 'allow') return [false, true];
  return mode === 'prefer' ? [true, false] : [true];
}

/** Throws USAGE_CONNECTION when a certificate that must be there is not, and for sslnegotiation=direct. */
export function tlsOptions(
  mode: SslMode,
  host: string,
  given: ConnectionParameters,
  env: NodeJS.ProcessEnv,
): TlsOptions {
  if (given.sslnegotiation === 'direct') throw unsupported(given, 'sslnegotiation');
  const directory = usersDirectory(env);
  const isOptional = mode === 'allow' || mode === 'prefer';
  const own: TlsOptions = { ...clientCertificate(given, directory, isOptional), host, ...versions(given) };
  if (!/^[\d.]+$|:/.test(host) && (given.sslsni || '1').startsWith('1')) own.servername = host;
  const verifies = mode === 'verify-ca' || mode === 'verify-full';
  if (given.sslrootcert === 'system') return { ...own, rejectUnauthorized: true }; // by the authorities that Node.js brings
  // libpq would verify here too, but continue without TLS if that failed.
  if (isOptional) return { ...own, rejectUnauthorized: false };
  const rootFile = given.sslrootcert || `${directory}/root.crt`;
  const root = read('root certificate', rootFile, given.sslrootcert);
  if (verifies && root === null)
    throw new DbError(
      'USAGE_CONNECTION',
      `root certificate file "${rootFile}" does not exist\nEither provide the file, use the system's trusted roots with sslrootcert=system, or change sslmode to disable server certificate verification.`,
    );
  // As libpq: "require" verifies too where a root certificate is at hand.
  if (root === null) return { ...own, rejectUnauthorized: false };
  if (!/-----BEGIN [A-Z0-9 ]*CERTIFICATE-----/.test(root.toString('latin1')))
    throw unreadable('root certificate', rootFile, 'no certificate found');
  const checksName = mode === 'verify-full' ? {} : { checkServerIdentity: () => undefined };
  const crl = revocationLists(given, env, root);
  return { ...own, ca: root, ...(crl && { crl }), rejectUnauthorized: true, ...checksName };
}

/** Throws USAGE_CONNECTION, unless TLS `isOptional` and the files are those that nobody has named. */
function clientCertificate(given: ConnectionParameters, directory: string, isOptional: boolean): TlsOptions {
  if (given.sslcertmode === 'disable') return {};
  try {
    const file = given.sslcert || `${directory}/postgresql.crt`;
    const cert = read('certificate', file, given.sslcert);
    if (cert === null && given.sslcert) throw unreadable('certificate', file, 'No such file or directory');
    if (cert === null) return {};
    return {
      cert,
      key: readKey(given.sslkey || `${directory}/postgresql.key`),
      passphrase: given.sslpassword,
    };
  } catch (err) {
    // libpq continues without a certificate as well, and even without TLS.
    if (isOptional && !given.sslcert && !given.sslkey) return {};
    throw err;
  }
}

/** Throws USAGE_CONNECTION for a key that is missing, or that other accounts may read. */
function readKey(file: string): Buffer {
  const refusal = (problem: string): DbError => new DbError('USAGE_CONNECTION', problem);
  const stat = fs.existsSync(file) ? fs.statSync(file) : null;
  if (stat && !stat.isFile()) throw refusal(`private key file "${file}" is not a regular file`);
  if (stat && (stat.mode & (stat.uid === 0 ? 0o037 : 0o077)) !== 0)
    throw new DbError('USAGE_CONNECTION', `private key file "${file}" has group or world access`, {
      hint: 'Its permissions must be u=rw (0600) or less, or u=rw,g=r (0640) or less if root owns it.',
    });
  const key = read('private key', file, file);
  if (key === null) throw refusal(`certificate present, but not private key file "${file}"`);
  return key;
}

/** The pg package sends the name that it connects to, unless that is an address. tlsOptions() decides that instead. */
export function keepServerName({ connection }: pg.Client): void {
  const inner = connection as unknown as { upgradeToSSL(host: string, onError: unknown): void };
  const upgrade = inner.upgradeToSSL.bind(inner);
  inner.upgradeToSSL = (_, onError): void => upgrade('0.0.0.0', onError);
}

function usersDirectory(env: NodeJS.ProcessEnv): string {
  return `${env['HOME'] ?? os.homedir()}/.postgresql`;
}

/** The file of revoked certificates that applies, whether or not it exists. */
export function revocationFile(given: ConnectionParameters, env: NodeJS.ProcessEnv): string | undefined {
  return given.sslcrl || (given.sslcrldir ? undefined : `${usersDirectory(env)}/root.crl`);
}

/**
 * Returns null if revocations are not checked. As in libpq, that is so if the file is missing or has no list; otherwise
 * each authority of the chain needs one. Throws USAGE_CONNECTION if there is none at all, or a file cannot be read.
 */
function revocationLists(given: ConnectionParameters, env: NodeJS.ProcessEnv, root: Buffer): string[] | null {
  const [file, directory] = [revocationFile(given, env), given.sslcrldir || undefined];
  const textOf = (name: string): string =>
    read('certificate revocation list', name, given.sslcrl || directory, LIST_BYTES_MAX)?.toString() ?? '';
  const text = file === undefined ? '' : textOf(file);
  if (file !== undefined && !/-----BEGIN (X509 CRL|CERTIFICATE)-----/.test(text)) return null;
  const names = directory !== undefined && fs.existsSync(directory) ? fs.readdirSync(directory) : [];
  const hashed = names.filter((name) => HASHED_LIST.test(name)).map((name) => textOf(`${directory}/${name}`));
  // Node.js reads only the first list of each text.
  const lists = [root.toString(), text, ...hashed].join('\n').match(LIST);
  if (lists) return lists;
  throw new DbError('USAGE_CONNECTION', `there is no certificate revocation list in "${directory ?? file}"`);
}

/**
 * Returns null if there is no such file. One that no parameter has `named` also counts as missing if its directory is
 * closed to us, as after sudo. Throws USAGE_CONNECTION for any other failure, which must not turn a check off.
 */
function read(what: string, file: string, named: string | undefined, maxBytes?: number): Buffer | null {
  try {
    return readUserFile(file, maxBytes);
  } catch (err) {
    if (hasErrno(err, 'ENOENT', 'ENOTDIR') || (!named && !fs.existsSync(file))) return null;
    throw unreadable(what, file, errnoWords(err));
  }
}

function unreadable(what: string, file: string, reason: string): DbError {
  return new DbError('USAGE_CONNECTION', `could not read ${what} file "${file}": ${reason}`);
}
