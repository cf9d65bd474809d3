/** channel_binding=require. The pg package binds SCRAM to the TLS connection if it can, but does not insist on it. */
import type pg from 'pg';

const BOUND = 'SCRAM-SHA-256-PLUS';

export interface LoginChecks {
  /** Both throw in libpq's words. Without the first, a server in the middle could simply ask for the password. */
  beforePassword(): void;
  afterLogin(): void;
}

/** Must be called before the client connects. */
export function requireChannelBinding({ connection }: pg.Client, isEncrypted: boolean): LoginChecks {
  let [isOffered, isProven] = [false, false];
  connection.on('authenticationSASL', ({ mechanisms }: { mechanisms: string[] }) => {
    isOffered = mechanisms.includes(BOUND);
    if (!isOffered) refuse();
  });
  const refusal = (): Error =>
    new Error(
      isEncrypted
        ? "channel binding required but not supported by server's authentication request"
        : 'channel binding required, but SSL not in use',
    );
  // The package remembers the password, and would send it to a second request without asking for it again.
  const refuse = (): void => void connection.stream.destroy(refusal());
  connection.on('authenticationCleartextPassword', refuse).on('authenticationMD5Password', refuse);
  // The package checks the server's proof.
  connection.on('authenticationSASLFinal', () => (isProven = isOffered));
  return {
    beforePassword() {
      if (!isEncrypted || !isOffered) throw refusal();
    },
    afterLogin() {
      if (!isProven)
        throw new Error('channel binding required, but server authenticated client without channel binding');
    },
  };
}
