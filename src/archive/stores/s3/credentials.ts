/**
 * Credentials, region and endpoint for S3, from the environment and AWS's shared files, as every S3 tool
 * reads them.
 *
 * Temporary credentials come from a program, a container's agent, an instance's metadata or a token service.
 * Each is contacted only when the environment or the profile names it: this file has no built-in address.
 */
import { exec } from 'node:child_process';
import os from 'node:os';
import path from 'node:path';
import { promisify } from 'node:util';
import { jsonOrNull } from '../../../base/absent-files.js';
import { DbError, errnoWords, isAbsent } from '../../../base/errors.js';
import { agentTrusting, exchange, failureOf, type HttpRequest } from './http.js';
import { textOf } from './answers.js';
import { readUserText } from '../../../base/user-file.js';

export interface S3Access {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  /** The token of temporary credentials. */
  readonly sessionToken: string | null;
  /**
   * If true, the keys above are empty: each host gets and renews temporary credentials from the source in its
   * own environment.
   */
  readonly renewed?: true;
  readonly region: string;
  /** Null: Amazon's own. */
  readonly endpoint: string | null;
  /**
   * CA certificates (PEM) to trust instead of the default ones. This is their text, because other hosts may
   * lack the file.
   */
  readonly authorities?: string;
}

const DEFAULT_REGION = 'us-east-1';

/**
 * Reads the S3 access settings without sending a request. The environment takes precedence over the files,
 * and fixed credentials over temporary ones. Throws BACKUP_NO_CREDENTIALS, USAGE_BACKUP_ENDPOINT,
 * USAGE_BACKUP_AUTHORITY.
 */
export function s3Access(env: Environment = process.env): S3Access {
  const profile = readProfile(env);
  const authorities = readCaBundle(env, profile);
  return {
    ...(authorities === undefined ? {} : { authorities }),
    ...(writtenKeys(env, profile) ?? renewedKeys(env)),
    region: env['AWS_REGION'] || env['AWS_DEFAULT_REGION'] || profile['region'] || DEFAULT_REGION,
    endpoint: endpointOf(env['AWS_ENDPOINT_URL_S3'] || env['AWS_ENDPOINT_URL'] || profile['endpoint_url']),
  };
}

type Keys = Omit<S3Access, 'region' | 'endpoint'>;

function writtenKeys(env: Environment, profile: Environment): Keys | null {
  const keys = (id?: string, secret?: string, token?: string): Keys | null =>
    id && secret ? { accessKeyId: id, secretAccessKey: secret, sessionToken: token || null } : null;
  return (
    keys(env['AWS_ACCESS_KEY_ID'], env['AWS_SECRET_ACCESS_KEY'], env['AWS_SESSION_TOKEN']) ??
    keys(profile['aws_access_key_id'], profile['aws_secret_access_key'], profile['aws_session_token'])
  );
}

function renewedKeys(env: Environment): Keys {
  if (keySource(env)) return { accessKeyId: '', secretAccessKey: '', sessionToken: null, renewed: true };
  throw new DbError(
    'BACKUP_NO_CREDENTIALS',
    `no credentials for S3 in the environment, nor in profile "${profileName(env)}" of ${credentialsFile(env)}`,
    {
      hint: 'Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE to a profile that has both keys. If your cloud provides temporary credentials, set AWS_EC2_METADATA_SERVICE_ENDPOINT or AWS_CONTAINER_CREDENTIALS_FULL_URI to its address: none is contacted by default.',
    },
  );
}

function endpointOf(text: string | undefined): string | null {
  if (!text) return null;
  if (!URL.canParse(text) || !/^https?:$/.test(new URL(text).protocol))
    throw new DbError('USAGE_BACKUP_ENDPOINT', `invalid S3 endpoint "${text}"`, {
      hint: 'Write AWS_ENDPOINT_URL as https://HOST[:PORT].',
    });
  return text.replace(/\/+$/, '');
}

/** Credentials are renewed this long before they expire, but not in the first half of their lifetime. */
const EARLY_MS = 5 * 60_000;
/** Pause after a failed renewal, while the old credentials are still valid. */
const AGAIN_MS = 10_000;

/** This host's temporary S3 credentials, renewed before they expire. */
export class HostKeys {
  private keys: EndingKeys | null = null;
  private renewAt = 0;
  private asking: Promise<EndingKeys> | null = null;

  constructor(
    private readonly env: Environment = process.env,
    private readonly clock: () => number = Date.now,
  ) {}

  /** Throws BACKUP_NO_CREDENTIALS. */
  async get(): Promise<EndingKeys> {
    if (this.keys && this.clock() < this.renewAt) return this.keys;
    this.asking ??= this.renew().finally(() => (this.asking = null));
    return this.asking;
  }

  /** Drops credentials that the store has rejected as expired. */
  forget(refused: EndingKeys): void {
    if (this.keys === refused) this.keys = null;
  }

  private async renew(): Promise<EndingKeys> {
    const before = this.keys;
    try {
      const source = keySource(this.env);
      if (!source) throw noSource();
      const keys = await source();
      const now = this.clock();
      this.renewAt = keys.endsAt - Math.min(EARLY_MS, Math.max(0, keys.endsAt - now) / 2);
      return (this.keys = keys);
    } catch (err) {
      if (!before || before.endsAt <= this.clock()) throw err;
      this.renewAt = Math.min(before.endsAt, this.clock() + AGAIN_MS);
      return before;
    }
  }
}

function noSource(): DbError {
  return new DbError(
    'BACKUP_NO_CREDENTIALS',
    'no source of S3 credentials is set in the environment of this process (AWS_EC2_METADATA_SERVICE_ENDPOINT or the like)',
    {
      hint: 'Start the storage nodes with the variables that "aurora backup configure" had.',
    },
  );
}

/** Temporary credentials. */
export interface EndingKeys {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken: string | null;
  /** Milliseconds since 1970; Infinity: no known expiry. */
  readonly endsAt: number;
}

/**
 * Fetches credentials. Throws BACKUP_NO_CREDENTIALS, with the reaction `retry` when the source did not
 * answer.
 */
export type KeySource = () => Promise<EndingKeys>;

const ANSWER_MS = 10_000;
const PROGRAM_MS = 60_000;
const TOKEN_SECONDS = '21600';
const ROLE_PATH = '/latest/meta-data/iam/security-credentials/';

/**
 * Finds the first configured source, in the order that AWS's tools use, without contacting it. Throws
 * BACKUP_NO_CREDENTIALS.
 */
function keySource(env: Environment): KeySource | null {
  const profile = readProfile(env);
  const identity = webIdentity(env, profile);
  if (identity) return identity;
  const program = profile['credential_process'];
  if (program) return () => fromProgram(program, env);
  const container = env['AWS_CONTAINER_CREDENTIALS_FULL_URI'];
  if (container) {
    const url = address('AWS_CONTAINER_CREDENTIALS_FULL_URI', container);
    return async () => keysIn(await ask(url, { headers: containerToken(env) }), url);
  }
  const instance = env['AWS_EC2_METADATA_SERVICE_ENDPOINT'];
  if (!instance || env['AWS_EC2_METADATA_DISABLED']?.toLowerCase() === 'true') return null;
  const base = address('AWS_EC2_METADATA_SERVICE_ENDPOINT', instance).replace(/\/+$/, '');
  return () => fromInstance(base);
}

function webIdentity(env: Environment, profile: Profile): KeySource | null {
  const file = env['AWS_WEB_IDENTITY_TOKEN_FILE'] || profile['web_identity_token_file'];
  const role = env['AWS_ROLE_ARN'] || profile['role_arn'];
  if (!file || !role) return null;
  const service = env['AWS_ENDPOINT_URL_STS'] || env['AWS_ENDPOINT_URL'];
  if (!service)
    throw missing('a web identity is set, but no address of a token service', {
      hint: 'Set AWS_ENDPOINT_URL_STS, for Amazon to https://sts.REGION.amazonaws.com.',
    });
  const url = address('AWS_ENDPOINT_URL_STS', service);
  const session = env['AWS_ROLE_SESSION_NAME'] || profile['role_session_name'] || 'openaurora';
  return async () => {
    const body = new URLSearchParams({
      Action: 'AssumeRoleWithWebIdentity',
      Version: '2011-06-15',
      RoleArn: role,
      RoleSessionName: session,
      WebIdentityToken: tokenIn(file),
    });
    const xml = await ask(url, {
      method: 'POST',
      headers: { 'content-type': 'application/x-www-form-urlencoded' },
      body: Buffer.from(body.toString()),
      agent: agentTrusting(readCaBundle(env, profile)),
    });
    const [id, secret, token, ends] = ['AccessKeyId', 'SecretAccessKey', 'SessionToken', 'Expiration'].map(
      (tag) => textOf(xml, tag) ?? undefined,
    );
    return checked({ AccessKeyId: id, SecretAccessKey: secret, Token: token, Expiration: ends }, url);
  };
}

/** Runs a credential_process: a shell command line that prints credentials in AWS's format. */
async function fromProgram(program: string, env: Environment): Promise<EndingKeys> {
  const what = 'the credential_process of the profile';
  let stdout: string;
  try {
    ({ stdout } = await promisify(exec)(program, { timeout: PROGRAM_MS, env: { ...env } }));
  } catch (cause) {
    const { code, signal, stderr } = cause as { code?: number; signal?: string; stderr?: string };
    const said = stderr?.trim().split('\n').at(-1) ?? '';
    throw missing(`${what} ended with ${signal ?? `exit code ${code}`}${said && `: ${said.slice(0, 300)}`}`, {
      reaction: 'retry',
    });
  }
  return keysIn(stdout, what);
}

/** Fetches credentials through IMDSv2 only: first a token, then the role's name, then its credentials. */
async function fromInstance(base: string): Promise<EndingKeys> {
  const token = await ask(`${base}/latest/api/token`, {
    method: 'PUT',
    headers: { 'x-aws-ec2-metadata-token-ttl-seconds': TOKEN_SECONDS },
  });
  const headers = { 'x-aws-ec2-metadata-token': token };
  const [role = ''] = (await ask(base + ROLE_PATH, { headers })).split('\n');
  if (role.trim() === '') throw missing(`the instance at ${base} has no role`);
  const url = base + ROLE_PATH + encodeURIComponent(role.trim());
  return keysIn(await ask(url, { headers }), url);
}

function containerToken(env: Environment): Record<string, string> {
  const file = env['AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE'];
  const token = file ? tokenIn(file) : env['AWS_CONTAINER_AUTHORIZATION_TOKEN'];
  return token ? { authorization: token } : {};
}

/** Reads a token. It is not cached, because other programs renew the file. */
function tokenIn(file: string): string {
  try {
    return readUserText(file).trim();
  } catch (cause) {
    throw missing(`could not read the token in ${file}: ${errnoWords(cause)}`, { cause });
  }
}

function address(variable: string, text: string): string {
  if (URL.canParse(text) && /^https?:$/.test(new URL(text).protocol)) return text;
  throw missing(`invalid address in ${variable}: "${text}"`, {
    hint: 'Write it as http://HOST[:PORT]/PATH.',
  });
}

/**
 * Sends a request to a source of credentials. Redirects are refused. The answer may be secret, so no message
 * quotes it.
 */
async function ask(url: string, request: Omit<HttpRequest, 'timeoutMs'>): Promise<string> {
  let status: number;
  let text: string;
  try {
    const answer = await exchange(url, { ...request, timeoutMs: ANSWER_MS });
    ({ status } = answer);
    text = answer.body.toString('utf8');
  } catch (cause) {
    const why = failureOf(cause);
    throw missing(`could not get S3 credentials from ${url}: ${why}`, { reaction: 'retry', cause });
  }
  if (status === 200) return text;
  if (status >= 300 && status < 400)
    throw missing(`could not get S3 credentials from ${url}: a redirect is not followed`, {
      reaction: 'retry',
    });
  const mayHelp = status >= 500 || status === 429;
  throw missing(`${url} returned no S3 credentials (HTTP ${status})`, {
    reaction: mayHelp ? 'retry' : 'usage',
  });
}

interface Answer {
  readonly AccessKeyId?: string | undefined;
  readonly SecretAccessKey?: string | undefined;
  readonly Token?: string | undefined;
  readonly SessionToken?: string | undefined;
  readonly Expiration?: string | undefined;
}

function keysIn(json: string, where: string): EndingKeys {
  return checked(jsonOrNull<Answer>(json) ?? {}, where);
}

function checked(answer: Answer, where: string): EndingKeys {
  const { AccessKeyId, SecretAccessKey, Token, SessionToken, Expiration } = answer;
  const endsAt = Expiration === undefined ? Infinity : Date.parse(Expiration);
  if (typeof AccessKeyId !== 'string' || typeof SecretAccessKey !== 'string' || Number.isNaN(endsAt))
    throw missing(`the response from ${where} contains no valid S3 credentials`);
  const sessionToken = Token ?? SessionToken ?? null;
  return { accessKeyId: AccessKeyId, secretAccessKey: SecretAccessKey, sessionToken, endsAt };
}

function missing(what: string, more: ConstructorParameters<typeof DbError>[2] = {}): DbError {
  return new DbError('BACKUP_NO_CREDENTIALS', what, { ...more });
}

export type Environment = Readonly<Record<string, string | undefined>>;
/** A section of AWS's shared files: credentials, a region, or a source of credentials. */
export type Profile = Readonly<Record<string, string>>;

function profileName(env: Environment): string {
  return env['AWS_PROFILE'] || 'default';
}

function credentialsFile(env: Environment): string {
  return env['AWS_SHARED_CREDENTIALS_FILE'] || path.join(env['HOME'] || os.homedir(), '.aws', 'credentials');
}

/** Merges the profile of both shared files; the credentials file wins. Throws BACKUP_NO_CREDENTIALS. */
function readProfile(env: Environment): Profile {
  const name = profileName(env);
  const config = env['AWS_CONFIG_FILE'] || path.join(env['HOME'] || os.homedir(), '.aws', 'config');
  const all = sections(config);
  const plain = name === 'default' ? all.get(name) : {};
  return { ...plain, ...all.get(`profile ${name}`), ...sections(credentialsFile(env)).get(name) };
}

/** Reads the certificates that AWS_CA_BUNDLE or the profile names, if any. Throws USAGE_BACKUP_AUTHORITY. */
function readCaBundle(env: Environment, profile: Profile): string | undefined {
  const file = env['AWS_CA_BUNDLE'] || profile['ca_bundle'];
  if (!file) return undefined;
  const unusable = (why: string): DbError =>
    new DbError('USAGE_BACKUP_AUTHORITY', `could not read certificates from ${file}: ${why}`, {
      hint: 'Set AWS_CA_BUNDLE, or ca_bundle in the profile, to a file of certificates in PEM format.',
    });
  let text: string;
  try {
    text = readUserText(file);
  } catch (err) {
    throw unusable(errnoWords(err));
  }
  // The result goes to other hosts, and such a file may hold a private key as well.
  const certificates = text.match(/-----BEGIN ((?:TRUSTED )?CERTIFICATE)-----[^-]+-----END \1-----/g);
  if (!certificates) throw unusable('it has none');
  return certificates.join('\n');
}

/**
 * Reads `[name]` and `key = value`. Lines indented below a key without a value belong to a single service,
 * and are ignored.
 */
function sections(file: string): Map<string, Record<string, string>> {
  const found = new Map<string, Record<string, string>>();
  let text: string;
  try {
    text = readUserText(file);
  } catch (cause) {
    if (isAbsent(cause)) return found;
    throw new DbError('BACKUP_NO_CREDENTIALS', `could not read ${file}: ${errnoWords(cause)}`, { cause });
  }
  let current: Record<string, string> = {};
  let groupIndent = Infinity;
  for (const whole of text.split(/\r?\n/)) {
    const line = whole.replace(/(^|\s)[#;].*/, '').trim();
    const head = /^\[\s*(.+?)\s*\]/.exec(line)?.[1]?.replace(/^profile\s+(["']?)(.*)\1$/, 'profile $2');
    if (head !== undefined) {
      found.set(head, (current = found.get(head) ?? {}));
      groupIndent = Infinity;
    }
    const [, key, value] = /^([\w-]+)\s*=\s*(.*)$/.exec(line) ?? [];
    const indent = whole.search(/\S/);
    if (key === undefined || indent > groupIndent) continue;
    groupIndent = value ? Infinity : indent;
    if (value) current[key.toLowerCase()] = value;
  }
  return found;
}
