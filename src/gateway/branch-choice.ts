/**
 * The decisions of a gateway that serves all branches: which branch a client names, which of its servers may
 * be used, and how. With a domain there is no default branch. A client that names one by its host name sends that
 * name only over TLS, so with a default it would reach main whenever it does not encrypt. Pure.
 */
import { printable } from '../base/printable.js';
import type { Refusal } from '../pgwire/startup.js';
import type { Routing, Target } from './routing.js';
import { unmet } from './unmet-rules.js';

/** A finished branch, or main. */
export interface KnownBranch {
  readonly name: string;
  /** A DNS label that stays the same over renames, resets and restores. */
  readonly label: string;
  readonly volumeId: string;
  readonly isMain: boolean;
  /** It is the previous state of a branch, which has given its ports to the present one. */
  readonly isKept: boolean;
}

/** One way in which a client names a branch. */
export interface Naming {
  /** label: a branch's label, or its name in any case, as in a host name. name: exactly its name. */
  readonly by: 'label' | 'name';
  readonly text: string;
}

/** Neon's clients send "endpoint", and its older ones "project". PostgreSQL itself refuses all three. */
const NAMING_OPTION = /^(endpoint|project|branch)=(.*)$/s;
/**
 * A user name that ends with a branch's label (labelOf), after a dot. Nothing else counts as one, so a role's own name
 * may have dots, and a label that no branch has any more is still recognized.
 */
const LABELLED_USER = /^(.+)\.(ep-(?:main|[0-9a-f]{8}-[0-9a-f]{4}))$/is;
/** PostgreSQL ignores the rest of a role's name. */
const NAME_BYTES = 63;
/** A word of `options`, in which a backslash escapes the next character (pg_split_opts). */
const WORD = /(?:\\.|[^ \t\n\r\f\v])+/gs;
/** The length and the protocol version. */
const HEADER_BYTES = 8;

/** With this SQLSTATE, JDBC tries again with TLS under sslmode=allow, as libpq does. */
const UNNAMED: Refusal = {
  sqlstate: '28000',
  message: 'no branch is named',
  hint: 'Connect as ROLE.LABEL, or add options=branch=NAME or options=endpoint=LABEL to the connection string. A host name can name a branch only over TLS.',
};

const rejected = (message: string): Refusal => ({ sqlstate: '08004', message });

/** Returns what a TLS server name says: the part before the gateway's domain, if it is below that. */
export function namingsInHost(serverName: string | null, domain: string | null): Naming[] {
  if (serverName === null || domain === null) return [];
  const [host, suffix] = [serverName, `.${domain.toLowerCase()}`].map((text) => text.replace(/\.$/, ''));
  const isBelow = host!.toLowerCase().endsWith(suffix!);
  return isBelow ? [{ by: 'label', text: host!.slice(0, -suffix!.length) }] : [];
}

export interface Startup {
  readonly namings: Naming[];
  /** For the server. */
  readonly packet: Buffer;
  /** The role as the server sees it, if the client's user name was another. */
  readonly renamedRole?: Buffer;
}

/**
 * Takes what names a branch out of a startup packet's `user` and `options`. All other bytes stay as they are,
 * whatever their encoding. Null: the packet is malformed.
 */
export function namingsInStartup(packet: Buffer): Startup | null {
  const fields = packet.toString('latin1', HEADER_BYTES).split('\0');
  // Each name and value ends with a zero byte, and so does the list.
  if (fields.length % 2 !== 0 || fields.at(-1) !== '' || fields.at(-2) !== '') return null;
  const namings: Naming[] = [];
  const take = (word: string): string => {
    const [, key, value] = NAMING_OPTION.exec(word) ?? [];
    if (value === undefined) return word;
    const text = Buffer.from(value.replace(/\\(.)/gs, '$1'), 'latin1').toString();
    namings.push({ by: key === 'branch' ? 'name' : 'label', text });
    return '';
  };
  let renamedRole: Buffer | undefined;
  const roleOf = (user: string): string => {
    const [, role, label] = LABELLED_USER.exec(user) ?? [];
    renamedRole = role === undefined ? undefined : Buffer.from(role.slice(0, NAME_BYTES), 'latin1');
    if (label !== undefined) namings.push({ by: 'label', text: label });
    return role ?? user;
  };
  const kept = fields.map((field, i) => {
    const name = i % 2 === 1 ? fields[i - 1] : null;
    return name === 'options' ? field.replace(WORD, take) : name === 'user' ? roleOf(field) : field;
  });
  const rest = Buffer.concat([packet.subarray(0, HEADER_BYTES), Buffer.from(kept.join('\0'), 'latin1')]);
  rest.writeUInt32BE(rest.length);
  return { namings, packet: rest, ...(renamedRole && { renamedRole }) };
}

/** Returns the one branch that all of a client's namings mean, or the reason why there is none. */
export function chooseBranch(
  branches: readonly KnownBranch[],
  namings: readonly Naming[],
): KnownBranch | Refusal {
  let chosen: KnownBranch | undefined;
  for (const naming of namings) {
    const [branch, another] = meaningsOf(branches, naming);
    const text = printable(naming.text);
    if (!branch) return rejected(`there is no branch "${text}"`);
    if (another)
      return {
        ...rejected(`several branches are named "${text}" when case is ignored`),
        hint: 'Use its label.',
      };
    if (chosen && chosen !== branch)
      return rejected(`two branches are named: "${chosen.name}" and "${branch.name}"`);
    chosen = branch;
  }
  return chosen ?? UNNAMED;
}

/**
 * Drivers change the case of host names, so "Dev" must not lead to "dev" while both exist. But "main" always
 * means main, even beside a "Main" that an earlier release has allowed.
 */
function meaningsOf(branches: readonly KnownBranch[], { by, text }: Naming): KnownBranch[] {
  if (by === 'name') return branches.filter(({ name }) => name === text);
  const wanted = text.toLowerCase();
  // Neon's tools add this for a pooled connection. There is no pooler, so it leads to the same server.
  const unpooled = wanted.replace(/-pooler$/, '');
  const labelled = branches.filter(
    ({ label, name, isMain }) => label === unpooled || (isMain && name === text),
  );
  if (labelled.length > 0) return labelled;
  const named = (one: string): KnownBranch[] => branches.filter(({ name }) => name.toLowerCase() === one);
  return named(wanted).length > 0 ? named(wanted) : named(unpooled);
}

/**
 * Whether a server that the routing names is the branch's. The last heartbeat of a primary that was stopped in
 * its sleep remains, and after a reset or restore its address belongs to another volume, perhaps to main.
 * `ownPorts` lists the ports of the branch's computes on this host.
 */
export function isOwnServer(
  { isKept }: Pick<KnownBranch, 'isKept'>,
  { isAtActivator }: Pick<Routing, 'isAtActivator'>,
  { port }: Pick<Target, 'port'>,
  ownPorts: () => readonly number[],
): boolean {
  return !isKept || !isAtActivator || ownPorts().includes(port);
}

/**
 * Chooses how the session of a client that uses TLS continues to the server. It never crosses a network in
 * plain text, or to a server that is not verified. Only the gateway's own certificate verifies a server:
 * SCRAM's channel binding, which libpq uses by default, compares the one that the client saw with the server's.
 */
export function serverLeg(
  certificate: 'same' | 'other' | 'none',
  isOnThisHost: boolean,
): 'tls' | 'plain' | Refusal {
  if (certificate === 'same') return 'tls';
  if (isOnThisHost) return 'plain';
  const problem =
    certificate === 'none' ? 'does not support TLS' : 'has another certificate than the gateway';
  return unmet(
    `the branch's server is on another host, and ${problem}`,
    "Give PostgreSQL the gateway's certificate and key.",
  );
}
