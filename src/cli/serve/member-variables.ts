/** Translates the variables of containers that were made for templates/container/member.sh into settings of `aurora serve`. */
import { linkSync, rmSync } from 'node:fs';
import path from 'node:path';
import { readIfThere } from '../../engine/absent-files.js';
import { replaceFileNow } from '../../engine/replace-file.js';
import { newSecret } from '../../net/security/secret.js';
import { parsePeers, type PeerSettings, type TokenSettings } from '../../serve/settings.js';

export interface MemberVariables {
  readonly flags: {
    readonly pgdata: string;
    readonly name: string;
    readonly listen: string;
    readonly advertise: string;
    readonly 'cache-dir'?: string;
    readonly 'password-file'?: string;
  };
  readonly tokens: TokenSettings;
  /** Null: the names of the others are not known. Throws USAGE_ADDRESS. */
  peers(): PeerSettings | null;
}

/** Null unless MEMBER_NAME is set, and --peers is not. */
export function memberVariables(flags: {
  peers?: string | undefined;
  'peer-port': number;
}): MemberVariables | null {
  const variable = (name: string): string | undefined => process.env[`MEMBER_${name}`] || undefined;
  const name = variable('NAME');
  if (name === undefined || flags.peers !== undefined) return null;
  const [first, invites, cache, password] = ['FIRST', 'INVITES', 'CACHE', 'PASSWORD'].map(variable);
  const advertise = variable('HOST') ?? name;
  const tokens = { directory: variable('TOKENS') ?? '/tokens', name, isFirst: name === first };
  const port = flags['peer-port'];
  return {
    flags: {
      pgdata: path.join(variable('DIR') ?? '/data', 'cluster'),
      name,
      listen: variable('LISTEN') ?? '0.0.0.0',
      advertise,
      ...(cache && { 'cache-dir': cache }),
      // Only the first was given that file.
      ...(password && tokens.isFirst && { 'password-file': password }),
    },
    tokens,
    peers: () => {
      if (first === undefined || invites === undefined) return null;
      const hostOf = (peer: string): string =>
        advertise.includes(name) ? advertise.replace(name, peer).replace(/:\d+$/, '') : peer;
      const hosts = parsePeers([first, ...invites.trim().split(/\s+/)].map(hostOf).join(), port);
      return { hosts, port, secret: () => sharedSecret(tokens.directory) };
    },
  };
}

/** Hosts that invite each other share a directory for tokens, which is as good a place for their secret. */
function sharedSecret(directory: string): string {
  const file = path.join(directory, '.secret');
  const known = readIfThere(file);
  if (known !== null) return known;
  const draft = `${file}-${newSecret().slice(0, 8)}`;
  replaceFileNow(draft, newSecret());
  try {
    linkSync(draft, file);
  } catch (err) {
    // Another host was quicker.
    if ((err as NodeJS.ErrnoException).code !== 'EEXIST') throw err;
  } finally {
    rmSync(draft);
  }
  return readIfThere(file)!;
}
