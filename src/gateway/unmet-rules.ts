/** The cases in which a client is refused because a gateway cannot honour the server's rules, and their record. */
import type { Refusal } from '../pgwire/startup.js';

/** A refusal that the operator has to know of. */
export interface UnmetRule extends Refusal {
  readonly hint: string;
  readonly isUnmetRule: true;
}

export const unmet = (message: string, hint: string): UnmetRule => ({
  sqlstate: '08004',
  message,
  hint,
  isUnmetRule: true,
});

export const isUnmet = (refusal: Refusal): refusal is UnmetRule => 'isUnmetRule' in refusal;

const PASS_TLS = 'a gateway without --branches (AURORA_BRANCHES=off), which leaves TLS to PostgreSQL';
const ONE_CERTIFICATE = `Give the gateway and all servers the same certificate, with a key that needs no passphrase (--ssl-cert, AURORA_SSL_CERT). Or use ${PASS_TLS}.`;

export const FOREIGN_SERVER = unmet(
  "the server does not have the gateway's secret, so it cannot be told the client's address",
  "Check that no other cluster uses the compute's port, and restart the gateway.",
);
export const NO_CERTIFICATE = unmet(
  'the server offers TLS, but the gateway does not have its certificate',
  ONE_CERTIFICATE,
);
export const WEAK_TLS = unmet(
  "the server does not accept the client's version of TLS, or its cipher",
  `See ssl_min_protocol_version, ssl_ciphers and ssl_tls13_ciphers, which must allow AES-256-GCM. Update the client, or use ${PASS_TLS}.`,
);
const CLIENT_CERTIFICATE = unmet(
  "pg_hba.conf asks for a client certificate, but the client's TLS ends at the gateway",
  `Connect to PostgreSQL's own port, or use ${PASS_TLS}.`,
);
const PLAIN_LEG = unmet(
  "pg_hba.conf has refused a client with TLS as one without, because the server does not have the gateway's certificate",
  ONE_CERTIFICATE,
);
const IDENT = unmet(
  'pg_hba.conf asks for ident authentication, which does not work through a gateway',
  "Use another method, or connect to PostgreSQL's own port.",
);

export interface LoginError {
  readonly code?: string | undefined;
  readonly routine?: string | undefined;
  readonly message?: string | undefined;
}

/**
 * Returns the gateway's part in a login that the server has refused, if it has one. `encrypted`: on which sides the
 * gateway has TLS of its own. Messages may be translated, so only names in them are looked for.
 */
export function causeOfFailure(
  { code, routine, message = '' }: LoginError,
  encrypted: { readonly client: boolean; readonly server: boolean },
): UnmetRule | null {
  if (code !== '28000') return null;
  if (routine === 'auth_failed' && /\bIdent\b/.test(message)) return IDENT;
  if (routine !== 'ClientAuthentication' || !encrypted.client) return null;
  if (!encrypted.server) return PLAIN_LEG;
  return message.includes('pg_hba.conf') ? null : CLIENT_CERTIFICATE;
}

export interface GatewayRefusal {
  readonly reason: string;
  readonly hint: string;
  /** The address of a client that was refused, and when; at most a minute before the last one. */
  readonly client: string;
  readonly at: string;
}

const REPEAT_MS = 60_000;

/** Reports each of the few reasons at most once a minute, so that clients cannot flood the log. */
export class UnmetRules {
  private readonly last = new Map<string, { refusal: GatewayRefusal; atMs: number }>();

  constructor(
    private readonly say: (line: string) => void,
    private readonly onChange: (all: GatewayRefusal[]) => void,
  ) {}

  note({ message: reason, hint }: UnmetRule, client: string): void {
    const atMs = performance.now();
    if (atMs - (this.last.get(reason)?.atMs ?? -Infinity) < REPEAT_MS) return;
    this.last.set(reason, { refusal: { reason, hint, client, at: new Date().toISOString() }, atMs });
    this.say(`warning: refused a client at ${client}: ${reason}. ${hint}`);
    this.onChange([...this.last.values()].map(({ refusal }) => refusal));
  }
}
